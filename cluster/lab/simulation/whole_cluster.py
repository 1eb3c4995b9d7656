"""A simulated control plane whose store consists of real members that are also subject to
faults.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from actors.seams import Seams
from actors.seams.randomness import seeded_randomness
from cluster.lab.simulation.world import World
from raftstore.simulation.cluster import SimulatedCluster
from raftstore.simulation.nemesis import Fault, Nemesis, plan
from raftstore.types import Store

MEMBERS = 3
SETTINGS = {"snapshot_entries": 600, "keep_entries": 100, "segment_bytes": 256 << 10}
"""Small enough to cause one or two snapshots per minute."""
EQUAL_S = 20.0


class WholeCluster(World):
    """A simulated control plane whose API servers use a replicated store with real members."""

    command = "scripts/simulate cluster --seeds "

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.links = {}
        members = SimulatedCluster(self.loop, self.seed, MEMBERS, self.fabric, SETTINGS)
        members.on_revision, members.clients = self._observed, self.servers
        self.members, self.endpoints = members, members.endpoints
        self._nemesis = Nemesis(members, seeded_randomness(f"{self.seed}/store"))

    async def begin(self) -> None:
        for name in self.members.names:
            await self.members.start(name)
        await super().begin()

    def _store_of(self, server: str, seams: Seams) -> Store | None:
        """Return None, so that the API server connects to the members itself."""
        return None

    def store_faults(self, until_s: float) -> Sequence[Fault]:
        return plan(seeded_randomness(f"{self.seed}/store plan"), self.members.names, until_s)

    async def break_store(self, faults: Sequence[Fault]) -> None:
        await self._nemesis.execute(faults)

    async def heal_store(self) -> None:
        await self._nemesis.heal()

    async def judge_store(self) -> list[str]:
        equal = await self.members.wait_until_equal(EQUAL_S)
        for name in self.members.names:
            self.members.examine(name)
        found = [*self.members.violations, *self.members.applied.violations]
        return found if equal else [*found, "the members did not converge to the same state"]
