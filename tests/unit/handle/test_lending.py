"""What a Ray task or actor lends to its pods. ray_resources/nesting.py runs this on Ray."""

from __future__ import annotations

from cluster.handle import lending
from cluster.handle.lending import Account
from cluster.kubelet.allocation.ray_resources import GPU
from cluster.kubelet.allocation.reservations import HostFull


def test_each_gpu_is_lent_to_one_pod_at_a_time() -> None:
    account = Account({GPU: 2}, ["3", "5"])
    assert account.lend("a", "first", {GPU: 1}).gpus == ("3",)
    assert account.lend("b", "second", {GPU: 2}).gpus == ()
    assert account.lend("c", "third", {GPU: 1}).gpus == ("5",)
    account.take_back("a")
    assert account.lend("d", "fourth", {GPU: 1}).gpus == ("3",)


def test_a_flow_cannot_wait_for_its_own_pod() -> None:
    account = Account({GPU: 1}, ["0"])
    account.lend("a", "first", {GPU: 1})
    assert account.out_of_reach("first", {GPU: 1}) == {GPU}
    assert account.out_of_reach("second", {GPU: 1}) == set()


def test_only_nested_pods_exceed_the_cpus_of_a_host() -> None:
    account = Account({"cpu": 1000}, [])
    account.lend("a", "first", {"cpu": 1000})
    assert not account.is_oversubscribed()
    assert account.oversubscribe("b", "second", 1000, limit=2000)
    assert not account.oversubscribe("c", "third", 1000, limit=2000)
    assert account.oversubscribe("d", "first", 1000, limit=2000)


def test_shortages_are_read_from_the_scheduler_and_the_kubelet() -> None:
    message = "0/2 nodes are available: 1 Insufficient cpu, 1 Insufficient nvidia.com/gpu. no new"
    unscheduled = {"conditions": [{"type": "PodScheduled", "message": message}]}
    assert lending.shortages({"status": unscheduled}) == {"cpu", GPU}
    waiting = {"state": {"waiting": {"message": str(HostFull(["cpu", "memory"]))}}}
    assert lending.shortages({"status": {"containerStatuses": [waiting]}}) == {"cpu", "memory"}


def test_a_node_that_has_just_started_accepts_loans_unlike_a_failed_one() -> None:
    def node(effect: str) -> dict:
        taint = {"key": "node.kubernetes.io/not-ready", "effect": effect}
        return {"metadata": {"name": "a"}, "spec": {"taints": [taint]}}

    assert lending.suitable_nodes([node("NoSchedule")], {}, {})
    assert not lending.suitable_nodes([node("NoExecute")], {}, {})
