"""Every setting that takes a Go duration accepts the whole syntax."""

import pytest

from cluster.machinery import cron, durations
from cluster.scheduler import extenders


@pytest.mark.parametrize(
    ("text", "expected_ns"),
    [("0", 0), ("-0", 0), ("1m0s", 60 * 10**9), ("-1.5h", -5400 * 10**9), (".5ms1µs", 501_000),
     ("+2.us", 2000), ("1.9ns", 1), ("-9223372036854775808ns", -(2**63))],
)  # fmt: skip
def test_valid_durations_are_parsed(text: str, expected_ns: int) -> None:
    assert durations.nanoseconds(text) == expected_ns


@pytest.mark.parametrize(
    "text",
    ["", "-", "5", "s", ".s", "1d", "1 s", "1s\n", "1m-1s", "\u0663s", "3000000h", "1s" * 99],
)
def test_invalid_durations_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="duration"):
        durations.seconds(text)


def test_schedules_and_extenders_accept_fractions_and_several_units() -> None:
    assert cron.parse("@every 1.5h").every_s == 5400
    timeouts = [extenders._timeout_s({"httpTimeout": each}) for each in ("1m30s", 3, "0s", None)]
    assert timeouts == [90, 3, 5, 5]
