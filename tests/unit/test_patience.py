"""Waits of tests: see `patience`."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

import patience
import pytest


@pytest.fixture
def slow(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(patience, "slowness", lambda: 4.0)


async def in_a_loop() -> None:
    async with patience.within(0.1):
        await asyncio.Event().wait()


async def by_looking() -> None:
    await patience.comes_true(lambda: False, usual_s=0.1)


async def without_a_loop() -> None:
    patience.eventually(lambda: False, usual_s=0.1)


@pytest.mark.parametrize("wait", [in_a_loop, by_looking, without_a_loop])
def test_a_wait_times_out_only_after_the_scaled_limit(
    wait: Callable[[], Awaitable[None]], slow: None
) -> None:
    begun_s = time.monotonic()
    with pytest.raises((AssertionError, TimeoutError)):
        asyncio.run(wait())
    assert time.monotonic() - begun_s >= 0.4


def test_a_wait_returns_the_result_despite_earlier_errors() -> None:
    answers = iter([ConnectionError(), None, "ready"])

    def look() -> str | None:
        answer = next(answers)
        if isinstance(answer, Exception):
            raise answer
        return answer

    assert patience.eventually(look) == "ready"


def test_a_timeout_reports_the_last_observed_value() -> None:
    def pods() -> list[str]:
        raise ConnectionError("refused")

    with pytest.raises(AssertionError, match=r"not in time: pods \(refused\)"):
        patience.eventually(pods, usual_s=0.01)


def test_output_is_read_until_it_is_complete() -> None:
    outputs = iter(["", "one", "one two"])
    assert patience.output_with(lambda: next(outputs), "one", "two") == "one two"


def test_waiting_expires_a_timeout_and_a_stall_does_not() -> None:
    async def test() -> None:
        async with asyncio.timeout(0.2):
            time.sleep(0.25)
            await asyncio.sleep(0.01)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.Event().wait(), 0.05)

    patience.run_without_stalls(test())
