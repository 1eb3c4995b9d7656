"""Only proportional scaling may take a Deployment below the limit of maxUnavailable."""

from __future__ import annotations

import pytest

from cluster.lab.verify import losses
from cluster.lab.verify.history import Change, History
from cluster.machinery.meta import Object


def replica_set(replicas: int, desired: int) -> Object:
    metadata = {
        "annotations": {"deployment.kubernetes.io/desired-replicas": str(desired)},
        "ownerReferences": [{"kind": "Deployment", "uid": "web", "controller": True}],
    }
    return {"kind": "ReplicaSet", "metadata": metadata, "spec": {"replicas": replicas}}


@pytest.mark.parametrize(
    ("desired", "other_replicas", "excused"),
    [(5, 2, 2), (6, 2, 0), (5, 0, 0)],
    ids=["scaling during a rollout", "a rollout step", "scaling without a rollout"],
)
def test_removed_pods_are_excused_only_for_scaling_during_a_rollout(
    desired: int, other_replicas: int, excused: int
) -> None:
    old, new = replica_set(5, desired=6), replica_set(3, desired)
    history = History(children={"web": {"a": new, "b": replica_set(other_replicas, desired)}})
    losses.note_proportional_scaling(Change(1, 0.0, "ReplicaSet", "a", old, new), history)
    assert history.losses("web", 0.0) == excused
