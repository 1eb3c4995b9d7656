"""The checks of the pod lifecycle, in a simulation with one node and only bare pods."""

from __future__ import annotations

import asyncio

import pytest

from actors.seams.randomness import seeded_randomness
from actors.tasks import alongside
from campaigns.simulations.kubelet_bugs import PLANTED
from cluster.lab.simulation import pod_user
from cluster.lab.simulation.run import deterministic
from cluster.lab.simulation.world import World

SEED = 1
VIOLATIONS = {
    "the status has the spec's image": "which runs",
    "a new image restarts nothing": "keeps running",
    "a deleted pod stays pending": "has finished, but its phase is Pending",
    "a probe's kill is forgotten": "after a probe killed it",
    "each sidecar has a new grace period": "after its deadline",
}


def simulate(duration_s: int) -> tuple[list[str], int]:
    """Run until the first violation. Return the violations and the number of pod starts."""
    print(f"seed {SEED}")
    violations, starts = [], []

    async def run(loop):
        callbacks = (lambda *_: None), (lambda node, _: starts.append(node)), violations.append
        world = World(loop, SEED, *callbacks, servers=1, managers=1, nodes=1)
        await world.begin()
        async with alongside(pod_user.run(world.client(), seeded_randomness(str(SEED)))):
            for _ in range(duration_s):
                if not violations:
                    await asyncio.sleep(1)
        await world.shut_down()

    deterministic(run, violations)
    return violations, len(starts)


def test_the_lifecycle_passes_its_checks():
    """Invariant: The reported image runs, a finished pod has a terminal phase, and no container
    outlives its pod's deadline by more than 2 s.

    Implemented in `pod_worker.decide`, `pod_status.build`.
    """
    violations, starts = simulate(150)
    assert violations == []
    assert starts > 5


@pytest.mark.parametrize("name", PLANTED)
def test_each_check_finds_its_planted_bug(name):
    with PLANTED[name]():
        violations, _ = simulate(1000)
    assert VIOLATIONS[name] in violations[0]
