"""`raykube chaos compare`."""

from __future__ import annotations

from typing import Any

from cluster.lab.results import comparison


def result(**figures: float | None) -> dict[str, Any]:
    return {"started": "today", "verdict": "Passed", "figures": figures}


def test_results_are_shown_side_by_side_with_their_ratio() -> None:
    rows = comparison.table(
        result(longestOutageSeconds=2.0, lostWrites=None), result(longestOutageSeconds=5.0, more=1)
    )
    assert rows[2:] == [
        ("longest outage seconds", "2.0", "5.0", "2.50"),
        ("lost writes", "not known", "not known", ""),
        ("more", "not known", "1", ""),
    ]
