"""An image pull suspends the timeout of a start, but never forever."""

from __future__ import annotations

import math

import pytest

from cluster.handle.start_events import PULL_SILENCE_S, since_pull_s
from cluster.machinery import meta


@pytest.mark.parametrize(
    ("reasons", "count", "age_s", "expected_s"),
    [
        (["Pulling"], 2, 500, 0),
        (["Pulling", "Pulled"], 1, 7, 7),
        (["Pulled"], 1, 7, math.inf),
        (["Pulling", "Failed"], 1, 7, math.inf),
        (["Pulling"], 9, 7, math.inf),
        (["Pulling"], 1, PULL_SILENCE_S, math.inf),
    ],
)
def test_the_time_since_the_last_pull(reasons, count, age_s, expected_s) -> None:
    common = {"involvedObject": {}, "count": count, "lastTimestamp": meta.format_time(1000)}
    events = [
        common | {"metadata": {"resourceVersion": str(version)}, "reason": reason}
        for version, reason in enumerate(reasons)
    ]
    assert since_pull_s({"status": {"phase": "Pending"}}, events, 1000 + age_s) == expected_s
