"""Background tasks restart after failures, report them and stop with their owner. Virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Coroutine
from typing import Any

import pytest
from loop_clock import LoopClock

from actors import failures
from actors.component import ActorSpec, ComponentSpec, Health
from actors.group import ComponentGroup
from actors.seams import Seams, system_seams
from actors.simulation.loop import VirtualLoop
from actors.tasks import Tasks, alongside, end, wait_for


def run(test: Callable[[], Coroutine[Any, Any, None]]) -> None:
    loop = VirtualLoop()
    try:
        loop.run_until_complete(test())
    finally:
        loop.close()


class Loop:
    """Raises at its first `times` starts, then works until it is cancelled."""

    def __init__(self, times: int) -> None:
        self.times, self.starts_s, self.ended = times, list[float](), 0

    async def run(self) -> None:
        self.starts_s.append(asyncio.get_running_loop().time())
        if len(self.starts_s) <= self.times:
            raise KeyError("spec")
        try:
            await asyncio.sleep(1e9)
        finally:
            self.ended += 1


def test_a_loop_that_raises_once_continues_and_is_reported(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """Invariant: A background loop that fails is reported, and restarts with back-off.

    Implemented in `tasks.Tasks.keep`, `failures.Failures`.
    """

    async def test() -> None:
        tasks, loop = Tasks(LoopClock()), Loop(times=1)
        tasks.keep("lease", loop.run, about="node-1")
        await asyncio.sleep(1)
        assert len(loop.starts_s) == 2
        assert tasks.failures.health(1.0) == Health(True, "lease node-1 failed: KeyError: 'spec'")
        assert tasks.failures.lines()[-1] == ('raykube_background_failures_total{task="lease"} 1')
        assert tasks.failures.health(60.0) == Health(True)
        await tasks.stop()
        assert loop.ended == 1

    run(test)
    [record] = [each for each in caplog.records if each.levelno == logging.ERROR]
    assert record.getMessage() == "lease node-1 failed"
    assert record.exc_info


def test_a_failing_loop_is_retried_with_bounded_back_off_and_is_not_ready() -> None:
    async def test() -> None:
        tasks, loop = Tasks(LoopClock()), Loop(times=1000)
        tasks.keep("lease", loop.run)
        await asyncio.sleep(600)
        pauses_s = [b - a for a, b in zip(loop.starts_s, loop.starts_s[1:], strict=False)]
        assert pauses_s[:3] == pytest.approx([0.1, 0.2, 0.4])
        assert pauses_s[-3:] == pytest.approx([30.0] * 3)
        assert not tasks.failures.health(600.0).ready
        await tasks.stop()

    run(test)


def test_the_back_off_of_a_slow_failing_loop_is_not_reset() -> None:
    async def slow() -> None:
        await asyncio.sleep(50)
        raise OSError("no space left")

    async def test() -> None:
        tasks = Tasks(LoopClock())
        tasks.keep("audit", slow)
        await asyncio.sleep(175)
        assert not tasks.failures.health(175.0).ready
        await tasks.stop()

    run(test)


def test_a_failed_one_shot_task_is_reported_and_raises_to_its_owner() -> None:
    async def work() -> None:
        raise ValueError("broken")

    async def test() -> None:
        tasks = Tasks(LoopClock())
        task = tasks.run("pull", work(), about="busybox")
        with pytest.raises(ValueError, match="broken"):
            await task
        assert tasks.failures.counts == {"pull": 1}
        assert tasks.failures.health(0.0) == Health(True, "pull busybox failed: ValueError: broken")

    run(test)


def test_stopping_waits_for_all_tasks_including_newly_started_ones() -> None:
    """Invariant: A component's background tasks stop when the component stops.

    Implemented in `tasks.Tasks.stop`. See also
    `test_only_the_owner_of_background_work_starts_tasks`.
    """

    async def test() -> None:
        tasks, story = Tasks(LoopClock()), []

        async def last() -> None:
            try:
                await asyncio.sleep(1e9)
            finally:
                story.append("last")

        async def first() -> None:
            try:
                await asyncio.sleep(1e9)
            finally:
                tasks.run("last", last())
                await asyncio.sleep(5)
                story.append("first")

        tasks.run("first", first())
        await asyncio.sleep(1)
        await tasks.stop()
        assert story == ["first", "last"]
        assert not tasks.failures.counts

    run(test)


def test_a_loop_continues_when_only_an_awaited_task_was_cancelled() -> None:
    async def test() -> None:
        tasks, starts = Tasks(LoopClock()), list[int]()

        async def waits_for_another() -> None:
            starts.append(1)
            other = asyncio.get_running_loop().create_future()
            if len(starts) == 1:
                other.cancel()
            await other

        task = tasks.keep("proxy", waits_for_another)
        await asyncio.sleep(1)
        assert len(starts) == 2
        await tasks.stop()
        assert task.cancelled()

    run(test)


@pytest.mark.parametrize("turns", range(4))
def test_a_task_that_is_cancelled_as_its_wait_completes_still_ends(turns: int) -> None:
    async def test() -> None:
        event, continued = asyncio.Event(), []

        async def loop() -> None:
            await wait_for(event.wait(), 60)
            with contextlib.suppress(TimeoutError):
                await wait_for(asyncio.Event().wait(), 60)
            continued.append(True)

        task = asyncio.create_task(loop())
        await asyncio.sleep(1)
        event.set()
        for _ in range(turns):
            await asyncio.sleep(0)
        await end(task)
        assert not continued

    run(test)


def test_a_background_task_is_cancelled_when_the_block_exits() -> None:
    async def test() -> None:
        loop = Loop(times=0)
        async with alongside(loop.run()) as [task]:
            await asyncio.sleep(1)
        assert task.cancelled()
        assert loop.ended == 1

    run(test)


def test_failures_that_are_kept_are_bounded() -> None:
    record = failures.Failures()
    for number in range(1000):
        record.add("pod", str(number), KeyError(number), 0.0)
    assert record.counts == {"pod": 1000}
    assert record.health(0.0).detail.count("KeyError") == 3


class Broken:
    """A component that reports itself healthy while one of its loops always raises."""

    address = None

    async def start(self, seams: Seams, config: Any) -> None:
        self._tasks = Tasks(seams.clock)
        self._tasks.keep("rules", self._run)

    async def _run(self) -> None:
        raise KeyError("ports")

    async def stop(self) -> None:
        await self._tasks.stop()

    async def health(self) -> Health:
        return Health(True, "fine")


def test_component_health_reports_a_loop_that_keeps_failing() -> None:
    async def test() -> None:
        spec = ActorSpec("node-0", "node", (ComponentSpec(f"{__name__}:Broken", {}),))
        broken, other = (ComponentGroup(spec, system_seams()) for _ in range(2))
        await broken.start()
        deadline_s = time.monotonic() + 30
        while (health := await broken.health()).ready and time.monotonic() < deadline_s:
            await asyncio.sleep(0.01)
        assert health == Health(False, "fine; rules failed: KeyError: 'ports'")
        assert not (await other.health()).detail
        await broken.stop()

    asyncio.run(test())
