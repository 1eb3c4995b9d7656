"""The recovery time benchmark reports failures."""

from __future__ import annotations

import json
from typing import Any

import bench_machines as bench


def noted(*lines: dict[str, object], errors: str = "") -> Any:
    bench.note_kills("\n".join(map(json.dumps, lines)), errors, figures := bench.Figures())
    return figures


def test_lost_writes_are_counted() -> None:
    figures = noted({"acknowledged_writes": 40, "lost": 2})
    assert (figures.acknowledged, figures.lost) == (40, 2)


def test_a_kill_without_recovery_is_a_failure() -> None:
    never = {"fault": "a node", "whole_again_s": None, "writes_gap_s": 0.1}
    (failure,) = noted(never, {"acknowledged_writes": 40, "lost": 0}).failures
    assert "a node" in failure


def test_a_run_that_ends_before_it_has_counted_is_a_failure() -> None:
    (failure,) = noted(errors="no API server").failures
    assert failure == "whether writes were lost is not known: no API server"
