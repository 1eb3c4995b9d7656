"""Experiments whose subject is a Ray application, for an ordinary user on two hosts."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from profile_hosts import login, profile_hosts

pytestmark = [pytest.mark.cluster, pytest.mark.more, pytest.mark.timeout(1800)]
EXAMPLE = Path(__file__).parents[3] / "examples/ray/test_serve.py"


@pytest.mark.needs("host-profiles")
def test_the_serve_example_drops_requests_and_its_fix_passes() -> None:
    assert len(EXAMPLE.read_text().splitlines()) <= 40
    with profile_hosts("user-single-id", 1, ray=False, registry=False) as hosts:
        command = "cd; raykube examples; pytest -rA examples/ray/test_serve.py; [ $? = 1 ]"
        output = login(hosts).run("sh", "-c", command, usual_s=900)
    print(output)
    assert "FAILED examples/ray/test_serve.py::test_no_request_is_dropped[1]" in output
    assert re.search(r"check calls failed in 1 of \d+ probes: Actor\w+Error", output)
    assert "PASSED examples/ray/test_serve.py::test_no_request_is_dropped[3]" in output


@pytest.mark.needs("host-profiles")
def test_faults_reach_only_the_named_job_or_namespace() -> None:
    rays_default = {"RAY_health_check_failure_threshold": "5"}
    with profile_hosts("user-single-id", registry=False, settings=rays_default) as hosts:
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
