"""A spot host runs no store member, and its pods leave when Ray announces its preemption."""

from __future__ import annotations

import json

import pytest
from cloud_hosts import announce_preemption
from packaging.version import Version
from patience import eventually, timeout
from profile_hosts import login, profile_hosts
from ray_machines import NOTICED_IN_20_S, status

from actors.hosts import ray_version

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("host-profiles"),
    pytest.mark.timeout(900),
]
IDLE = ("--", "sh", "-c", "trap exit TERM; sleep 100000 & wait")


def test_a_preempted_host_is_drained_within_budgets_until_its_deadline() -> None:
    with profile_hosts("user", 2, registry=False, off=1, settings=NOTICED_IN_20_S) as hosts:
        hosts.settings["RAY_NODE_MARKET_TYPE"] = "spot"
        hosts.power_on(2)
        user = login(hosts)
        user.up("--nodes=2", "--no-ingress", "--no-metrics", "--host-files=always")
        kinds = {each["kind"] for each in status(user).values() if hosts.address(2) in each["host"]}
        assert "node" in kinds
        assert kinds.isdisjoint({"store", "api-server"})
        assert f"loss of {hosts.address(1)}" in user.tried(*user.command("status")).stderr

        user.kubectl("cordon", "node-0")
        user.kubectl("run", "bare", "--image=any", "--command", *IDLE)
        for name in ("free", "guarded"):
            user.kubectl("create", "deployment", name, "--image=any", *IDLE)
        user.kubectl("create", "pdb", "guard", "--selector=app=guarded", "--min-available=1")
        user.kubectl("wait", "deployments", "--all", "--for=condition=Available", timeout())
        user.kubectl("wait", "pod/bare", "--for=condition=Ready", timeout())

        def on_spot_host() -> list[str]:
            selector = "--field-selector=spec.nodeName=node-1"
            pods = user.kubectl("get", "pods", selector, "-o=jsonpath={.items[*].metadata.name}")
            return sorted(name.partition("-")[0] for name in pods.split())

        def node_spec() -> dict[str, str]:
            return json.loads(user.kubectl("get", "node", "node-1", "-o=json"))["spec"]

        def restart_ray() -> None:
            hosts.restart_ray(2)
            eventually(lambda: not node_spec().get("unschedulable"), usual_s=120)

        announce_preemption(hosts, 2, 3600)
        eventually(lambda: node_spec().get("unschedulable"))
        assert on_spot_host() == ["bare", "free", "guarded"]  # No other node takes pods.
        user.kubectl("uncordon", "node-0")
        eventually(lambda: "FailedEviction" in user.kubectl("events"))
        eventually(lambda: on_spot_host() == ["bare", "guarded"])
        if Version(ray_version.installed()) < Version("2.61"):
            restart_ray()  # Ray 2.52 ignores the deadline of a second notice to the same raylet.
            assert on_spot_host() == ["bare", "guarded"]
        announce_preemption(hosts, 2, 15)
        eventually(lambda: not on_spot_host())
        restart_ray()  # A host that returns must take pods again.
