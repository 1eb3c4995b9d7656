"""A cluster's recovery time after the last fault."""

from __future__ import annotations

import pytest

from cluster.lab.chaos.observers.recovery import Recovery


def after(seconds: str) -> Recovery:
    """Replay one sign per second, where `+` is healthy. The fault stops at second 1."""
    recovery = Recovery(1.0)
    for second, sign in enumerate(seconds):
        recovery.note(second, whole=sign == "+")
    return recovery


@pytest.mark.parametrize(
    ("seconds", "took_s"),
    [("++++", 0), ("+---++", 3), ("++---+", 4), ("+---++-+", 3), ("+++", None), ("++++-", None)],
    ids=["never broken", "broken", "told late", "a later hiccup", "too early to say", "broken now"],
)
def test_recovery_time_ends_when_the_cluster_is_first_healthy(
    seconds: str, took_s: float | None
) -> None:
    assert after(seconds).took_s == took_s


def test_each_new_fault_restarts_the_recovery_time() -> None:
    recovery = after("++++")
    recovery.faults_end(4.0)
    assert recovery.took_s is None
