"""The settings of the CPU manager. This module performs no I/O."""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from cluster.kubelet.cpus.allocation import parse
from cluster.machinery import quantity

POLICIES = ("none", "static")
WHOLE_CORES, STRICT = "full-pcpus-only", "strict-cpu-reservation"


@dataclass(frozen=True)
class CpuSettings:
    """The CPU manager's settings.

    `reserved` lists the CPUs that are never assigned exclusively. Invalid settings raise
    ValueError.
    """

    policy: str = "none"
    options: Mapping[str, Any] = field(default_factory=dict)
    reserved: str = ""

    def __post_init__(self) -> None:
        if self.policy not in POLICIES:
            raise ValueError(f"cpuManagerPolicy must be one of {', '.join(POLICIES)}")
        if unknown := self.options.keys() - {WHOLE_CORES, STRICT}:
            text = f"{min(unknown)} is not supported here; expected {WHOLE_CORES} or {STRICT}"
            raise ValueError(f"cpuManagerPolicyOptions: {text}")
        parse(self.reserved)

    def has(self, option: str) -> bool:
        return str(self.options.get(option, "false")).lower() == "true"


def reserved_count(*amounts: Mapping[str, str] | None) -> int:
    """Return the amount of CPU that is reserved on the node, rounded up to whole CPUs."""
    milli = sum(quantity.milli((each or {}).get("cpu", "0")) for each in amounts)
    return math.ceil(milli / 1000)


def check(settings: CpuSettings, reserved: int) -> None:
    """Raise ValueError if the static policy has no reserved CPUs."""
    if settings.policy == "static" and not settings.reserved and not reserved:
        text = "needs reservedSystemCPUs, or cpu in systemReserved or kubeReserved"
        raise ValueError(f"cpuManagerPolicy: static {text}")
