"""The schedules of an exploration are valid experiments that follow from the seed."""

from __future__ import annotations

from itertools import islice

from actors.seams.randomness import seeded_randomness
from cluster.lab.chaos.explore import schedules
from cluster.lab.chaos.spec.experiment import read

HEAD = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment", "metadata": {"name": "x"}}
SPEC = {"replicas": 3, "template": {"metadata": {"labels": {"app": "db"}}}}
DB = {"kind": "StatefulSet", "metadata": {"name": "db", "namespace": "shop"}, "spec": SPEC}


def drawn(seed: int) -> list[list[dict]]:
    return [
        *islice(schedules.draw([*schedules.default_faults([DB])], 20, seeded_randomness(seed)), 4)
    ]


def test_a_seed_decides_the_schedules() -> None:
    assert drawn(1) == drawn(1) != drawn(2)


def test_each_member_is_isolated_before_any_partition_is_repeated() -> None:
    documents = (
        schedules.with_faults(HEAD | {"spec": {"duration": "20s"}}, s, 1) for s in drawn(3)
    )
    cuts = [f for each in documents for f in read(each).faults if f.action == "Partition"]
    assert sorted(f.shape or f.target.pods.names[0] for f in cuts) == [
        "Bridge",
        "db-0",
        "db-1",
        "db-2",
    ]
