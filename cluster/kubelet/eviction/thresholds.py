"""Eviction thresholds such as `memory.available<100Mi`. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.machinery import quantity

CONDITIONS = {
    "memory.available": "MemoryPressure",
    "nodefs.available": "DiskPressure",
    "nodefs.inodesFree": "DiskPressure",
    "imagefs.available": "DiskPressure",
    "imagefs.inodesFree": "DiskPressure",
    "pid.available": "PIDPressure",
}
RESOURCES = {
    "memory.available": "memory",
    "nodefs.available": "ephemeral-storage",
    "nodefs.inodesFree": "inodes",
    "imagefs.available": "ephemeral-storage",
    "imagefs.inodesFree": "inodes",
    "pid.available": "pids",
}
"""The resource behind each signal, as it is named in messages."""
DEFAULT_HARD = {
    "memory.available": "100Mi",
    "nodefs.available": "5%",
    "nodefs.inodesFree": "5%",
    "imagefs.available": "5%",
}
"""Upstream uses 10 % and 15 % of a disk, but these nodes share disks with other programs."""
DISK_BYTES_MAX = 2 << 30
_DEFAULT_CAPS = {"ephemeral-storage": DISK_BYTES_MAX, "inodes": 100_000}
"""5 % of a large disk is plenty of space, so the default thresholds never exceed these amounts."""


@dataclass(frozen=True)
class SignalValue:
    """The value of one signal, in bytes or as a count."""

    available: int
    capacity: int


@dataclass(frozen=True)
class Threshold:
    """An eviction threshold.

    `text` is a quantity or a percentage. A threshold without a grace period is a hard threshold.
    """

    signal: str
    text: str
    grace_s: float = 0.0
    reclaim: str = "0"
    """How much must be free beyond the threshold before the pressure is over."""
    cap: int | None = None

    @property
    def is_hard(self) -> bool:
        return self.grace_s == 0

    def limit(self, capacity: int) -> int:
        amount = _amount(self.text, capacity)
        return amount if self.cap is None else min(amount, self.cap)

    def is_met(self, found: SignalValue, *, before: bool) -> bool:
        """Whether the threshold is met. `before` says whether it was met in the last pass."""
        limit = self.limit(found.capacity)
        if before:
            limit += _amount(self.reclaim, found.capacity)
        return found.available < limit


def _amount(text: str, capacity: int) -> int:
    if text.endswith("%"):
        return int(capacity * float(text[:-1]) / 100)
    return quantity.value(text)


def parse(config: Mapping[str, Any]) -> tuple[Threshold, ...]:
    """Parse the `eviction_*` settings.

    Raises ValueError for an unknown signal, an invalid amount, or a soft threshold without a grace
    period.
    """
    hard = config.get("eviction_hard")
    hard, caps = (DEFAULT_HARD, _DEFAULT_CAPS) if hard is None else (hard, {})
    soft, graces = config.get("eviction_soft") or {}, config.get("eviction_soft_grace_s") or {}
    reclaim = config.get("eviction_minimum_reclaim") or {}
    found = []
    for signal, text in hard.items():
        cap = caps.get(RESOURCES.get(signal, ""))
        found.append(Threshold(signal, str(text), 0.0, str(reclaim.get(signal, "0")), cap))
    for signal, text in soft.items():
        if float(graces.get(signal, 0)) <= 0:
            raise ValueError(f"eviction_soft: {signal} needs a grace period")
        found.append(
            Threshold(signal, str(text), float(graces[signal]), str(reclaim.get(signal, "0")))
        )
    for each in found:
        _check(each)
    return tuple(each for each in found if each.text not in ("0", "0%"))


def _check(threshold: Threshold) -> None:
    if threshold.signal not in CONDITIONS:
        known = ", ".join(sorted(CONDITIONS))
        raise ValueError(f"unknown eviction signal {threshold.signal!r}; expected one of {known}")
    try:
        _amount(threshold.text, 100)
        _amount(threshold.reclaim, 100)
    except ValueError as error:
        raise ValueError(f"eviction threshold of {threshold.signal}: {error}") from None


def kept_free(thresholds: Sequence[Threshold], capacity: Mapping[str, str]) -> dict[str, str]:
    """Return the memory and disk that hard thresholds exclude from allocatable resources."""
    found = {}
    names = {"memory.available": "memory", "nodefs.available": "ephemeral-storage"}
    for each in thresholds:
        name = names.get(each.signal)
        if each.is_hard and name and name in capacity:
            found[name] = str(each.limit(quantity.value(capacity[name])))
    return found
