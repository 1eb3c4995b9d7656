"""The check that only unresponsive nodes are marked lost, run on simulated store contents."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from cluster.lab.verify.history import Change, History
from cluster.lab.verify.nodes import Nodes
from cluster.machinery.meta import Object

GRACE_S = 8.0
GIVEN_UP_S = 30.0


def _lease(renewed_s: float) -> Change:
    lease: Object = {"metadata": {"name": "node-0"}}
    key = "coordination.k8s.io/leases/kube-node-lease/node-0"
    return Change(1, renewed_s, "Lease", key, lease, lease)


def _given_up(now_s: float) -> Change:
    def node(ready: str) -> Object:
        conditions = [{"type": "Ready", "status": ready}]
        return {"metadata": {"name": "node-0"}, "status": {"conditions": conditions}}

    return Change(2, now_s, "Node", "nodes/node-0", node("True"), node("Unknown"))


@pytest.mark.parametrize(
    ("renewals_s", "told"),
    [
        ([20.0], []),
        ([21.9, 29.997], []),
        ([27.0], ["node-0 was marked unreachable only 3.0 s after its last heartbeat"]),
        ([27.0, 29.997], ["node-0 was marked unreachable only 3.0 s after its last heartbeat"]),
    ],
    ids=["silent", "silent until a moment ago", "alive", "alive until a moment ago"],
)
def test_a_node_may_be_marked_lost_after_the_observable_silence(
    renewals_s: Sequence[float], told: list[str]
) -> None:
    check, history = Nodes(GRACE_S), History()
    for renewed_s in renewals_s:
        assert not list(check.check(_lease(renewed_s), history))
    assert list(check.check(_given_up(GIVEN_UP_S), history)) == told
