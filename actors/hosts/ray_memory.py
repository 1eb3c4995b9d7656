"""The settings of Ray's memory monitor, which kills workers when their host is nearly full.

Components are such workers, but pods are not. This module does not import Ray.
"""

from __future__ import annotations

from collections.abc import Mapping

SETTINGS = {
    "memory_monitor_refresh_ms": 250,
    "memory_usage_threshold": 0.95,
    "min_memory_free_bytes": -1,
}
"""Ray's defaults. A worker inherits changes from its raylet, in variables named `RAY_SETTING`."""
KILLED = "killed by Ray, because its host was low on memory"
"""The published cause of a component's exit."""


def kept_free_bytes(total_bytes: int, environment: Mapping[str, str]) -> int | None:
    """Return the available memory below which Ray kills workers, or None if it never does."""
    period_ms, usage_max, free_bytes = (
        float(environment.get(f"RAY_{name}") or default) for name, default in SETTINGS.items()
    )
    if "RAY_RAYLET_PID" not in environment or period_ms <= 0:
        return None
    by_share = total_bytes * (1 - usage_max)
    return round(by_share if free_bytes < 0 else min(by_share, free_bytes))
