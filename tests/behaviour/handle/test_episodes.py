"""An evaluation gets right answers or infrastructure errors, whatever fails under it.

RAYKUBE_EPISODES sets the number of episodes, and selects Ray's default settings, with which a lost
host delays some episodes by minutes. The job and its checks are in episodes.py.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from cloud_hosts import announce_preemption, cloud_hosts
from patience import eventually, seconds
from profile_hosts import login, profile_hosts
from random_cases import first_seed
from ray_machines import NOTICED_SOON

COUNT = int(os.environ.get("RAYKUBE_EPISODES", "32"))
SETTINGS = NOTICED_SOON | {
    "RAY_health_check_failure_threshold": "5",
    # Ray retries the tasks of a silent host only when their connections time out, after 7 minutes.
    "RAY_grpc_client_keepalive_time_ms": "20000",
    "RAY_grpc_client_keepalive_timeout_ms": "30000",
}
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(1200 + 3 * COUNT),
    pytest.mark.needs("host-profiles"),
]


@pytest.mark.parametrize("profile", ["user-single-id", "restricted"])
def test_episodes_are_right_or_fail_visibly_and_leave_nothing(profile: str) -> None:
    seed = first_seed()
    print(f"RAYKUBE_SEED={seed}", flush=True)
    if "RAYKUBE_EPISODES" in os.environ:
        emulation = cloud_hosts(3, profile=profile)
    else:
        emulation = profile_hosts(profile, 3, settings=SETTINGS)
    with emulation as hosts:
        script = shutil.copy(Path(__file__).with_name("episodes.py"), hosts.shared)
        # The job requests the faults that it cannot inject, with files of these names.
        faults = {
            "drain": lambda: announce_preemption(hosts, 2, seconds(20)),
            "loss": lambda: hosts.power_off(3),
        }
        command = [*hosts.inside(1), "python", "-u", script, str(COUNT), str(seed)]
        job = subprocess.Popen(command, env=hosts.environment)  # It stops with its host.
        while job.poll() is None:
            for name in [name for name in faults if (hosts.shared / name).exists()]:
                faults.pop(name)()
                (hosts.shared / f"{name}-injected").touch()
            time.sleep(0.2)
        if job.returncode:
            print(login(hosts).tried("sh", "-c", "tail -n 30 ~/.raykube/*/logs/[acn]*").stdout)
        failures = [path.read_text() for path in hosts.shared.glob("failure-*")]
        assert job.returncode == 0, " | ".join(failures)

        def has_no_leftovers() -> bool:
            for user in (login(hosts, 1), login(hosts, 2)):
                processes = user.run("ps", "-eo", "args")
                assert "sleep 98765" not in processes
                assert "/tmp/go" not in processes
            # The drained host's kubelet may have stopped before it could remove files.
            assert not login(hosts).run("ls", f"{hosts.home}/.raykube/default/nodes/node-0/pods")
            return True

        eventually(has_no_leftovers)
