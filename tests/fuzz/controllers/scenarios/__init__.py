"""The scenarios. `FAMILY-SEED` names a seeded one; scripted ones have their function's name."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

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


@dataclass(frozen=True)
class Options:
    runs_alone: bool = False
    """Whether the result depends on all nodes of the cluster."""
    flags: Sequence[str] = ()
    """For kube-controller-manager."""
    settings: Mapping[str, object] = field(default_factory=dict)
    """The same as `flags`, for raykube's manager."""


_POD_CIDRS, _SERVICE_CIDR = ["10.8.0.0/21", "fd08::/61"], "10.8.2.0/23"
_OPTIONS = {
    "hints": Options(runs_alone=True),
    "ipam": Options(
        runs_alone=True,
        flags=(
            "--allocate-node-cidrs",
            f"--cluster-cidr={','.join(_POD_CIDRS)}",
            f"--service-cluster-ip-range={_SERVICE_CIDR}",
        ),
        settings={"node_ipam": {"cluster_cidrs": _POD_CIDRS, "service_cidrs": [_SERVICE_CIDR]}},
    ),
}


def options_of(name: str) -> Options:
    return _OPTIONS.get(family_of(name), Options())


def family_of(name: str) -> str:
    return "scripted" if name in scripted.SCENARIOS else name.rpartition("-")[0]


async def play(name: str, stage: Stage) -> None:
    for _ in range(NODES):
        await stage.nodes.add()
    await stage.settle()
    await (scripted.SCENARIOS.get(name) or FAMILIES[family_of(name)])(stage)
    await stage.settle()
