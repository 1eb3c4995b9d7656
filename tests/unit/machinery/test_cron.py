"""The day fields of schedules, as robfig/cron's `getRange` and `dayMatches` define them."""

from datetime import UTC, datetime

import pytest

from cluster.machinery import cron, cron_times


@pytest.mark.parametrize(
    ("text", "runs"),
    [
        ("0 3 * * 1", 52),
        ("0 3 */1 * 1", 52),
        ("0 3 5,* * 1", 52),
        ("0 3 *-5 * +1,", 52),
        ("0 3 */2 * *", 186),
        ("0 3 */2 * 1", 211),
        ("0 3 1-31 * 1", 365),
        ("0 3 1-31 * */2", 365),
    ],
)
def test_either_day_field_matches_unless_one_is_a_wildcard(text: str, runs: int) -> None:
    schedule = cron.parse(text)
    start_s = datetime(2027, 1, 1, tzinfo=UTC).timestamp()
    days_s = [start_s + day * 86400 for day in range(365)]
    assert sum(cron_times.next_after(schedule, at_s) == at_s + 3 * 3600 for at_s in days_s) == runs
