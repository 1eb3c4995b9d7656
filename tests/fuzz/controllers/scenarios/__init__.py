"""The scenarios. `FAMILY-SEED` names a seeded one; scripted ones have their function's name."""

from __future__ import annotations

from fuzz.controllers.scenarios import (
    autoscaling,
    batch,
    infrastructure,
    scripted,
    services,
    storage,
    workloads,
)
from fuzz.controllers.stage import Stage

FAMILIES = {
    family.__name__: family
    for module in (workloads, batch, autoscaling, services, storage, infrastructure)
    for family in module.FAMILIES
}
NODES = 3


def family_of(name: str) -> str:
    return "scripted" if name in scripted.SCENARIOS else name.rpartition("-")[0]


async def play(name: str, stage: Stage) -> None:
    for _ in range(NODES):
        await stage.nodes.add()
    await stage.settle()
    await (scripted.SCENARIOS.get(name) or FAMILIES[family_of(name)])(stage)
    await stage.settle()
