"""Experiments whose subject is a Ray application, for an ordinary user on two hosts."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from profile_hosts import login, profile_hosts

pytestmark = [pytest.mark.cluster, pytest.mark.more, pytest.mark.timeout(1800)]
EXAMPLE = Path(__file__).parents[3] / "examples/ray/test_serve.py"


def test_the_serve_example_drops_requests_and_its_fix_passes(tmp_path: Path) -> None:
    assert len(EXAMPLE.read_text().splitlines()) <= 40
    shutil.copy(EXAMPLE, tmp_path)
    with tempfile.TemporaryDirectory(prefix="rk-") as short:
        environment = os.environ | {"RAY_TMPDIR": short, "RAY_ADDRESS": "local"}
        command = [sys.executable, "-m", "pytest", "-rA", "-p", "no:schemathesis"]
        output = subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True
        ).stdout
    print(output)
    assert "FAILED test_serve.py::test_no_request_is_dropped[1]" in output
    assert re.search(r"check predictions failed in 1 of \d+ probes: Actor\w+Error", output)
    assert "PASSED test_serve.py::test_no_request_is_dropped[3]" in output


@pytest.mark.needs("host-profiles")
def test_faults_reach_only_the_named_job_or_namespace() -> None:
    with profile_hosts("user-single-id") as hosts:
        program = shutil.copy(Path(__file__).with_name("ray_application.py"), hosts.shared)
        user = login(hosts)
        user.run(
            "python",
            "-m",
            "raykube",
            "up",
            "--ray-address=auto",
            "--nodes=auto",
            "--members=1",
            usual_s=300,
        )
        for scenario in ("kill_and_pause", "preempt"):
            user.run("python", str(program), "auto", "default", scenario, usual_s=600)
