"""How a run notices leader changes."""

from __future__ import annotations

from typing import Any

from cluster.lab.chaos.faults.targets import new_leader


def picture(**leads: bool) -> dict[str, Any]:
    return {name: {"kind": "scheduler", "facts": {"leader": own}} for name, own in leads.items()}


def test_a_leader_change_counts_once_despite_late_health_reports() -> None:
    leaders = ["b"]
    for seen in (
        picture(a=False, b=True),
        picture(a=False, b=False),
        picture(a=True, b=True),
        picture(a=True, b=True),
        picture(a=True, b=False),
        picture(a=True, b=False),
    ):
        leaders += filter(None, [new_leader(seen, "scheduler", leaders[-1])])
    assert leaders == ["b", "a"]
