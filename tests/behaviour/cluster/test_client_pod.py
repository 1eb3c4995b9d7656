"""Client pods run large programs in images without Python, also in strict namespaces."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from cluster_commands import Cluster
from patience import eventually

PROGRAM = r"""
while read -r line; do
  case $line in *'"add"'*) element=${line##* }; printf '%s,' "${element%??}" >>"$SET";; esac
  read -r elements <"$SET"
  echo "{\"outcome\": \"ok\", \"result\": [${elements%,}]}"
done
"""


@pytest.mark.needs("busybox", "containers")
def test_a_large_program_runs_in_an_empty_image_in_a_restricted_namespace_with_a_quota(
    cluster: Cluster, namespace: str, tmp_path: Path
) -> None:
    def run(container: dict[str, Any]) -> Any:
        client = {"command": ["./sh", "-c", PROGRAM], "files": ["sh"], "image": "empty:1"}
        client["podTemplate"] = {"spec": {"containers": [{"name": "client", **container}]}}
        workload = {"name": "adds", "kind": "set", "namespace": namespace, "endpoints": ["file"]}
        workload |= {"clients": 1, "timeout": "25s", "client": client}
        spec = {"duration": "1s", "load": {"clients": 0}, "faults": [], "workloads": [workload]}
        head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
        file = tmp_path / "program.yaml"
        file.write_text(json.dumps(head | {"metadata": {"name": "program"}, "spec": spec}))
        return json.loads(cluster.raykube("chaos", "run", str(file), "-ojson", check=False).stdout)

    (tmp_path / "sh").write_bytes(Path(shutil.which("busybox")).read_bytes() + bytes(4 << 20))
    (tmp_path / "root/etc").mkdir(parents=True)
    cluster.raykube("images", "load", str(tmp_path / "root"), "--as", "empty:1")
    cluster.kubectl("label", "ns", namespace, "pod-security.kubernetes.io/enforce=restricted")
    cluster.kubectl("create", "quota", "small", "-n", namespace, "--hard=limits.memory=2Gi")
    eventually(lambda: cluster.get("quota/small", "-n", namespace)["status"].get("used"))
    assert 'unknown field "spec.containers[0].evn"' in run({"evn": []})["reasons"][0]
    result = run({"env": [{"name": "SET", "value": "elements"}]})
    assert result["verdict"] == "Passed", result["reasons"]
