"""`raykube test operator` with generated steps, on an operator that needs a pod's identity."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest
from patience import seconds

from cluster.lab.harness import hosts as emulation

OPERATORS = Path(__file__).parents[1] / "operators"
COMMAND = [sys.executable, "-m", "raykube", "test", "operator", "--patience=2s", "--output=json"]
LEAK = "leak: ConfigMap objects of an earlier spec are never deleted"
pytestmark = pytest.mark.needs("pod-networks")


def write_test(directory: Path, **spec: Any) -> str:
    for name in ("signs.py", "signs.yaml"):
        shutil.copy(OPERATORS / name, directory)
    example = {
        "apiVersion": "example.com/v1", "kind": "Sign",
        "metadata": {"name": "door", "namespace": "shop"}, "spec": {"map": "a", "text": "Open"},
    }  # fmt: skip
    operator = {
        "command": [sys.executable, "-S", "signs.py"],
        "environment": {"HOST_NETWORK": os.readlink("/proc/self/ns/net")},
    }
    spec |= {"operator": operator, "install": ["signs.yaml"], "example": json.dumps(example)}
    head = {"apiVersion": "testing.raykube.dev/v1alpha1", "kind": "OperatorTest"}
    file = directory / "test.json"
    file.write_text(json.dumps(head | {"metadata": {"name": "signs"}, "spec": spec}))
    return str(file)


def run(*words: str) -> dict[str, Any]:
    done = subprocess.run([*COMMAND, *words], capture_output=True, text=True)
    print(done.stderr, done.stdout)
    assert done.returncode == 1
    return json.loads(done.stdout)


def test_the_operators_webhook_rejects_a_step(tmp_path: Path) -> None:
    result = run(write_test(tmp_path, steps=[{"set": {}}, {"set": {"spec": {"map": ""}}}]))
    assert result["verdict"] == "Undecided"
    assert 'webhook "signs.example.com" denied' in result["trials"][0]["notes"][0]


@pytest.mark.more
def test_a_crash_is_found_on_local_ray_and_replayed_from_its_file(tmp_path: Path) -> None:
    options = "--field=spec.text", "--limit=2", "--jobs=2", f"--results={tmp_path}/results"
    [finding] = run(write_test(tmp_path), *options)["findings"]
    assert (finding["details"], len(finding["steps"])) == (["KeyError: 'text'"], 1)
    assert [each["name"] for each in run(finding["file"])["findings"]] == [finding["name"]]


@pytest.mark.more
@pytest.mark.cluster
def test_a_campaign_on_three_hosts_survives_the_loss_of_one(tmp_path: Path) -> None:
    write_test(tmp_path)
    (temporary := tmp_path / ".tmp").mkdir()  # A host that loses power leaves files behind.
    with emulation.quick(3, TMPDIR=str(temporary)) as hosts:
        files = f"{hosts.disk}/operator"  # Only the first host has this directory.
        assert hosts.run(1, ["cp", "-r", str(tmp_path), files]) == 0
        options = f"--ray-address={hosts.ray_address}", f"--results={files}-results", "--limit=2"
        command = [*hosts.inside(1), *COMMAND, f"{files}/test.json", "--field=spec.map", *options]
        with subprocess.Popen(command, env=hosts.environment, stdout=subprocess.PIPE) as campaign:
            try:
                hosts.power_off(busy_worker(hosts, campaign))
                result = json.loads(campaign.communicate(timeout=seconds(240))[0])
            finally:
                campaign.kill()
    assert [each["verdict"] for each in result["trials"]] == ["Passed", "Found"], result
    assert [each["name"] for each in result["findings"]] == [LEAK]
    assert any("worker was lost" in warning for warning in result["warnings"])


def busy_worker(hosts: emulation.Hosts, campaign: subprocess.Popen[bytes]) -> int:
    """Wait until the operator runs on a host other than the head."""
    while campaign.poll() is None:
        for number in (2, 3):
            if hosts.run(number, ["pgrep", "-f", "signs.py$"]) == 0:
                return number
        time.sleep(0.5)
    raise AssertionError(f"no run reached a worker host: {campaign.communicate()[0]}")
