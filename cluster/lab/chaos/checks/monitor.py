"""Probes an application's health check before, during and after the faults."""

from __future__ import annotations

import asyncio
import contextlib
import statistics
import time
from collections.abc import Callable, Iterable, Iterator

from actors.channel import Channel
from actors.tasks import alongside, wait_for
from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.checks.names import Names, NoAddress
from cluster.lab.chaos.checks.probes import FunctionProbe, Inconclusive, probe
from cluster.lab.chaos.spec.experiment import Check

QUICK_S = 0.25
"""The probe interval while the run waits for a check to hold."""
SUCCESSES = 3
"""A check holds after this many successful probes in a row."""
AFTER_FAILURE_S = 30.0
"""How long the run waits for the recovery of a check that has already failed the experiment."""
STALL_S = 1.0
"""A probe is discarded if this process itself did not run for so long."""


class CheckMonitor:
    """Probes one check during a run.

    Call `verify`, then run `watch` as a task, then call `finish` and `close`.
    """

    def __init__(
        self,
        check: Check,
        successes: int = SUCCESSES,
        folder: str = "",
        names: Names | None = None,
        caller: Channel | None = None,
    ) -> None:
        self.history, self._check = CheckHistory(check), check
        self._folder, self._names = folder, names
        self._function = FunctionProbe(check, caller) if check.python else None
        self._successes = 1 if check.at_end else successes
        self._finishing, self._done = asyncio.Event(), asyncio.Event()
        self.expects_reset = False
        """Set while an HTTP fault begins, which resets open connections. One probe is repeated."""

    def _resolved(self) -> Check:
        return self._names.resolved() if self._names else self._check

    async def _prepare(self) -> None:
        if self._function is not None:
            literal = {name: value for name, value in self._check.env.items() if "$(" not in value}
            await self._function.prepare(literal)

    async def _probe(self) -> str:
        try:
            return await probe(self._resolved(), self._folder, self._function)
        except NoAddress as error:
            return str(error)

    async def close(self) -> None:
        if self._function is not None:
            await self._function.stop()

    async def verify(self, within_s: float) -> bool:
        """Return whether the check passes before the first fault, retrying for up to `within_s`."""
        deadline_s, streak_s = time.monotonic() + within_s, list[float]()
        is_last_try = False
        while len(streak_s) < self._successes:
            try:
                await self._prepare()
                begun_s = time.monotonic()
                problem = self._unresolved() if self._check.at_end else await self._probe()
            except Inconclusive as error:
                problem = str(error)
            streak_s = [] if problem else [*streak_s, time.monotonic() - begun_s]
            if problem:
                self.history.last_problem = problem
                if is_last_try:
                    return False
                is_last_try = time.monotonic() > deadline_s
                await asyncio.sleep(QUICK_S)
        self.history.held_before, self.history.last_problem = True, ""
        self.history.usual_s = statistics.median(streak_s)
        return True

    def _unresolved(self) -> str:
        try:
            self._resolved()
        except NoAddress as error:
            return str(error)
        return ""

    async def watch(self, now: Callable[[], float], tell: Callable[[str], None]) -> None:
        """Probe the check during its time window, and after `finish` until it holds."""
        try:
            await self._watch(now, tell)
            self.history.held_at_end = True
        except Inconclusive as error:
            self.history.inconclusive, self.history.waiting_since_s = str(error), None
        self.history.close(now())
        self._done.set()

    async def _watch(self, now: Callable[[], float], tell: Callable[[str], None]) -> None:
        check, history, streak, was_failing = self._check, self.history, 0, False
        await (self._finishing.wait() if check.at_end else self._sleep(check.after_s - now()))
        while streak < self._successes:
            await self._prepare()
            begun_s, final = now(), self._finishing.is_set()
            if begun_s >= check.until_s:
                history.close(begun_s)
                if not final:
                    await self._finishing.wait()
                    continue
            counts = check.after_s <= begun_s < check.until_s
            history.waiting_since_s = begun_s if counts else None
            if (problem := await self._probe_undisturbed()) is None:
                history.waiting_since_s = None
                continue
            if counts:
                history.record(problem, begun_s, now())
                if bool(problem) != was_failing:
                    tell(f"check {check.name} " + (f"fails: {problem}" if problem else "holds"))
                was_failing = bool(problem)
            history.last_problem = problem or history.last_problem
            streak = streak + 1 if final and not problem else 0
            if not final:
                await self._sleep(check.period_s - (now() - begun_s))
            elif problem:  # Extra probes would distort a success rate.
                is_paced = check.at_end or check.success_percent is not None
                await asyncio.sleep(check.period_s if is_paced else min(check.period_s, QUICK_S))

    async def _probe_undisturbed(self) -> str | None:
        """Run a probe. Return None if raykube itself stalled it or reset its connection."""
        has_stalled = False
        async with alongside(self._probe()) as (probing,):
            while not probing.done():
                before_s = time.monotonic()
                await asyncio.wait([probing], timeout=QUICK_S)
                has_stalled |= time.monotonic() - before_s > STALL_S
            problem: str = probing.result()
        if self.expects_reset and "reset by peer" in problem:
            self.expects_reset = False
            return None
        return None if has_stalled else problem

    async def _sleep(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            await wait_for(self._finishing.wait(), max(0.0, seconds))

    async def finish(self, within_s: float) -> None:
        """Wait up to `within_s` seconds for the check to hold at the end of the experiment.

        A check that is not failing always gets enough time for the required number of probes.
        """
        self._finishing.set()
        history = self.history
        started_s, least_s = time.monotonic(), (SUCCESSES + 1) * self._check.timeout_s
        while not self._done.is_set():
            limit_s = min(within_s, AFTER_FAILURE_S) if history.exceeded else within_s
            if not (history.failures if self._check.at_end else history.ongoing):
                limit_s = max(limit_s, least_s)
            if time.monotonic() - started_s > limit_s:
                history.held_at_end = False
                return
            with contextlib.suppress(TimeoutError):
                await wait_for(self._done.wait(), QUICK_S)


def not_holding(histories: Iterable[CheckHistory]) -> Iterator[str]:
    """Yield a reason for each check that did not pass before the first fault."""
    for history in histories:
        if not history.held_before:
            yield f"check {history.check.name} does not hold: {history.last_problem or 'no result'}"
