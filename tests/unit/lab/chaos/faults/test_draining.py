"""Which pods a drain evicts, and when the kubelet uncordons its node."""

from __future__ import annotations

from typing import Any

from cluster.kubelet.host.node_object import CORDONED_UNTIL, is_cordon_over
from cluster.lab.chaos.faults.draining import MIRROR, has_to_go
from cluster.machinery import meta


def pod(phase: str = "Running", **metadata: Any) -> dict[str, Any]:
    return {"metadata": {"name": "p", **metadata}, "status": {"phase": phase}}


def test_daemon_set_static_and_finished_pods_are_not_evicted() -> None:
    assert has_to_go(pod())
    assert has_to_go(pod(ownerReferences=[{"kind": "ReplicaSet", "controller": True}]))
    assert not has_to_go(pod(ownerReferences=[{"kind": "DaemonSet", "controller": True}]))
    assert not has_to_go(pod(annotations={MIRROR: "x"}))
    assert not has_to_go(pod("Succeeded"))


def test_a_node_is_uncordoned_when_the_fault_expires() -> None:
    node = {"metadata": {"annotations": {CORDONED_UNTIL: meta.format_time(1000.0)}}}
    assert [is_cordon_over(node, now_s) for now_s in (999.0, 1000.0)] == [False, True]
    assert not is_cordon_over({"metadata": {}}, 1000.0)
