"""The example configs for external Ray clusters are valid for Ray and use the right version."""

from __future__ import annotations

import importlib.util
import json
import os
import re
import shlex
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import jsonschema
import yaml
from packaging.requirements import Requirement
from patience import eventually, seconds

from actors.hosts.ray_autoscaling import can_shrink

ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "examples" / "ray"


def example(name: str) -> Any:
    return yaml.safe_load((EXAMPLES / name).read_text(encoding="utf-8"))


def test_ray_up_takes_the_example() -> None:
    spec = importlib.util.find_spec("ray")
    assert spec is not None
    schema = Path(str(spec.origin)).parent / "autoscaler" / "ray-schema.json"
    jsonschema.validate(example("cluster.yaml"), json.loads(schema.read_text(encoding="utf-8")))


def test_the_image_has_the_ray_that_raykube_needs() -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    needed = next(r for r in map(Requirement, project["dependencies"]) if r.name == "ray")
    text = (EXAMPLES / "Dockerfile").read_text(encoding="utf-8")
    [version] = re.findall(r"^FROM rayproject/ray:([\d.]+)-", text, re.MULTILINE)
    assert version in needed.specifier
    assert example("raycluster.yaml")["spec"]["rayVersion"] == version


def test_the_launchers_hosts_are_fixed_unless_it_allows_fewer_workers() -> None:
    from ray.autoscaler._private.util import prepare_config

    assert not can_shrink(prepare_config(example("cluster.yaml")))
    assert can_shrink(prepare_config(example("cluster.yaml") | {"min_workers": 1}))


def test_the_example_allows_kuberays_autoscaler_v2() -> None:
    """KubeRay's ValidateRayClusterSpec then rejects any explicit policy other than Never."""
    spec = example("raycluster.yaml")["spec"]
    for group in (spec["headGroupSpec"], *spec["workerGroupSpecs"]):
        assert "restartPolicy" not in group["template"]["spec"]


def test_the_instructions_print_the_log_only_after_raykube_up_has_exited(tmp_path: Path) -> None:
    """The next instruction needs the cluster, whereas the head's hook returns at once."""
    head = example("raycluster.yaml")["spec"]["headGroupSpec"]["template"]["spec"]
    hook = head["containers"][0]["lifecycle"]["postStart"]["exec"]["command"]
    text = (EXAMPLES / "raycluster.yaml").read_text(encoding="utf-8")
    [instruction] = re.findall(r"^# +kubectl exec \$head -- (.*raykube-up\.log.*)", text, re.M)
    slow_raykube = tmp_path / "raykube"
    slow_raykube.write_text("#!/bin/sh\ntouch ~/started; sleep 0.5; echo is up\n", encoding="utf-8")
    slow_raykube.chmod(0o755)
    environment = {"HOME": str(tmp_path), "PATH": f"{tmp_path}:{os.environ['PATH']}"}

    subprocess.run(hook, env=environment, check=True)
    eventually((tmp_path / "started").exists)
    reader = shlex.split(instruction, comments=True)
    log = subprocess.check_output(reader, env=environment, text=True, timeout=seconds())
    assert log == "is up\n"
