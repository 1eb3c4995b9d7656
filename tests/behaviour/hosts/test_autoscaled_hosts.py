"""With `--nodes auto`, Ray's own autoscaler starts and stops workers for tasks and for pods."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from cloud_hosts import autoscaling, cloud_hosts
from patience import eventually, output_with, timeout
from profile_hosts import login
from ray_machines import ready_nodes

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("host-profiles"),
    pytest.mark.more,
    pytest.mark.timeout(1800),
]
SCENARIO = Path(__file__).with_name("scenario")


def test_workers_go_from_none_to_three_and_back_unless_they_have_data() -> None:
    with cloud_hosts(4, off=4) as hosts, autoscaling(hosts) as workers:
        head, settings = login(hosts), hosts.shared / "cloud.yaml"
        settings.write_text("idleSeconds: 5\n")
        head.up("--nodes=auto", f"--cloud-config={settings}")
        head.kubectl("apply", f"-f={SCENARIO}/web.yaml")
        head.kubectl("rollout", "status", "deployment/web", timeout(180))
        assert not workers

        assert "[200, 200, 200]" in head.run(sys.executable, f"{SCENARIO}/tasks_on_workers.py")
        assert ready_nodes(head) == {"node-0"}
        eventually(lambda: not workers, "the tasks' workers stop", 180)

        def remarks() -> str:
            return head.tried(*head.command("status")).stderr

        head.kubectl("apply", f"-f={SCENARIO}/large_pods.yaml")
        head.kubectl("rollout", "status", "statefulset/large", timeout(240))
        assert len(workers) == 3
        output_with(remarks, "is held for pod default/large-2")
        head.kubectl("delete", "statefulset/large", "pvc/data-large-1", "pvc/data-large-2")
        eventually(lambda: len(workers) == 1, "the workers without volumes stop", 180)
        output_with(remarks, "is held for local volume pvc-")
        login(hosts, *workers.values()).raykube("images", "load", str(SCENARIO), "--as=own:1")
        head.kubectl("delete", "pvc/data-large-0")
        output_with(remarks, "is held for the only copy of image docker.io/library/own:1")
        head.raykube("images", "remove", "own:1")
        eventually(lambda: not workers, "the last worker stops", 180)
        assert head.kubectl("get", "nodes", "-o=name") == "node/node-0\n"
        head.raykube("down")
