"""Probes an application's health check before, during and after the faults."""

from __future__ import annotations

import asyncio
import contextlib
import statistics
from collections import deque
from collections.abc import Callable, Iterable, Iterator

from actors.channel import Channel
from actors.seams.clock import Clock, SystemClock
from actors.tasks import alongside, end, wait_for
from cluster.lab.chaos.baseline import Sample
from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.checks.names import Names, NoAddress
from cluster.lab.chaos.checks.probes import FunctionProbe, Inconclusive, probe
from cluster.lab.chaos.spec.experiment import Check
from cluster.lab.chaos.stability import SUCCESSES, RequestStability, Stability, Window
from cluster.lab.results.records import CheckRecord

RETRY_S = 0.25
QUICK_MIN_S, SPEEDUP_MAX, DUTY_MAX = 0.1, 10, 0.25
"""The baseline and the recovery are probed more often than the faults, within these limits."""
AFTER_FAILURE_S = 30.0
"""How long the run waits for the recovery of a check that has already failed the experiment."""
STALL_S = 1.0
"""A probe is discarded if this process itself did not run for so long."""
SAMPLES_MAX = 100_000


class CheckMonitor:
    """Probes one check during a run.

    Call `verify` and `measure_baseline`, and run `watch` as a task. After the faults, call
    `begin_recovery`. When the window is over, call `stop` and `close`.
    """

    def __init__(
        self,
        check: Check,
        successes: int = SUCCESSES,
        folder: str = "",
        names: Names | None = None,
        caller: Channel | None = None,
        clock: Clock | None = None,
    ) -> None:
        self.history, self._check = CheckHistory(check), check
        self._folder, self._names = folder, names
        self._clock = clock or SystemClock()
        self._function = FunctionProbe(check, caller) if check.python else None
        self._successes = 1 if check.at_end else successes
        self._baseline: list[Sample] = []
        self._samples: deque[Sample] = deque(maxlen=SAMPLES_MAX)
        """The probes from the start of the run until the recovery begins."""
        self._stability: RequestStability | None = None
        self._recovering = asyncio.Event()
        self._stopping = asyncio.Event()
        self._is_watching = True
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
        deadline_s, streak = self._clock.now() + within_s, list[Sample]()
        is_last_try = False
        while len(streak) < self._successes:
            sample = await self._probe_before_run()
            streak = [] if sample.problem else [*streak, sample]
            if sample.problem:
                self.history.last_problem = sample.problem
                if is_last_try:
                    return False
                is_last_try = self._clock.now() > deadline_s
                await asyncio.sleep(RETRY_S)
        self.history.held_before, self.history.last_problem = True, ""
        self.history.usual_s = statistics.median(each.latency_s for each in streak)
        self._baseline = [] if self._check.at_end else streak
        return True

    async def measure_baseline(self, for_s: float) -> None:
        end_s = self._clock.now() + for_s
        while self._clock.now() < end_s and not self._check.at_end:
            self._baseline.append(sample := await self._probe_before_run())
            await asyncio.sleep(min(sample.begun_s + self._quick_s, end_s) - self._clock.now())

    async def _probe_before_run(self) -> Sample:
        begun_s = self._clock.now()
        try:
            await self._prepare()
            begun_s = self._clock.now()
            problem = self._unresolved() if self._check.at_end else await self._probe()
        except Inconclusive as error:
            problem = str(error)
        return Sample(begun_s, self._clock.now(), problem)

    @property
    def _quick_s(self) -> float:
        check = self._check
        if check.at_end or check.failure_threshold > 1:  # A threshold implies a duration.
            return check.period_s
        # A slow command may keep a CPU of this host busy, whereas a slow request only waits.
        busy_s = self.history.usual_s / DUTY_MAX if check.runs_code else 0.0
        return min(check.period_s, max(QUICK_MIN_S, check.period_s / SPEEDUP_MAX, busy_s))

    def _unresolved(self) -> str:
        try:
            self._resolved()
        except NoAddress as error:
            return str(error)
        return ""

    async def watch(self, now: Callable[[], float], tell: Callable[[str], None]) -> None:
        """Probe the check during its own period and during the recovery."""
        try:
            await self._watch(now, tell)
        except Inconclusive as error:
            self.history.inconclusive, self.history.waiting_since_s = str(error), None
            self.history.close(now())
        finally:
            self._is_watching = False
            self._check_progress()

    async def _watch(self, now: Callable[[], float], tell: Callable[[str], None]) -> None:
        check, history, was_failing = self._check, self.history, False
        await (
            self._recovering.wait()
            if check.at_end
            else _wait(self._recovering, check.after_s - now())
        )
        while not self._stopping.is_set():
            await self._prepare()
            begun_s, is_recovering = now(), self._recovering.is_set()
            if begun_s >= check.until_s:
                history.close(begun_s)
                if not is_recovering:
                    await self._recovering.wait()
                    continue
            counts = check.after_s <= begun_s < check.until_s
            history.waiting_since_s = begun_s if counts else None
            if (problem := await self._probe_undisturbed()) is None:
                history.waiting_since_s = None
                continue
            interval_s = self._quick_s if is_recovering else check.period_s
            if counts:
                history.record(problem, begun_s, now(), interval_s)
                if bool(problem) != was_failing:
                    tell(f"check {check.name} " + (f"fails: {problem}" if problem else "holds"))
                was_failing = bool(problem)
            history.last_problem = problem or history.last_problem
            self._add(Sample(begun_s, now(), problem))
            if check.at_end and not problem:
                return
            next_phase = self._stopping if is_recovering else self._recovering
            await _wait(next_phase, interval_s - (now() - begun_s))

    def _add(self, sample: Sample) -> None:
        if (stability := self._stability) is None:
            self._samples.append(sample)
            return
        if stability.state == "watching" and sample.ended_s >= stability.window.faults_end_s:
            stability.add(sample)
            stability.watched_until_s = sample.ended_s
        if self.history.exceeded:
            patience_s = stability.window.start_s + AFTER_FAILURE_S
            stability.deadline_s = min(stability.deadline_s, max(patience_s, sample.begun_s))

    async def _probe_undisturbed(self) -> str | None:
        """Run a probe. Return None if raykube itself stalled it or reset its connection."""
        has_stalled = False
        async with alongside(self._probe()) as (probing,):
            while not probing.done():
                before_s = self._clock.now()
                await asyncio.wait([probing], timeout=RETRY_S)
                has_stalled |= self._clock.now() - before_s > STALL_S
            problem: str = probing.result()
        if self.expects_reset and "reset by peer" in problem:
            self.expects_reset = False
            return None
        return None if has_stalled else problem

    def begin_recovery(self, window: Window) -> Stability:
        """Compare all probes after the faults with those before the faults, from now on."""
        check = self._check
        earlier = [each for each in self._samples if each.ended_s <= window.first_fault_s]
        self._stability = RequestStability(
            window,
            self._baseline + earlier,
            noun="probe",
            timeout_s=max(check.timeout_s, check.period_s),
            allowed_share=check.allowed_share,
            allowed_latency_s=max(check.latency_s.values(), default=0.0),
            successes=self._successes,
        )
        while self._samples:
            self._add(self._samples.popleft())
        self._recovering.set()
        self._check_progress()
        return self._stability

    def _check_progress(self) -> None:
        """Keep the run from waiting for probes that will never come."""
        if self._stability and not self._is_watching and not self._stability.is_complete:
            self._stability.give_up("unknown", "")

    async def stop(
        self, watching: asyncio.Task[None], recovered_s: float, now: Callable[[], float]
    ) -> None:
        """Stop the task that runs `watch`. `recovered_s` is the start of the stable window."""
        assert self._stability is not None
        self._stopping.set()
        if self._stability.state == "stable":  # A user's code should not be killed halfway.
            await asyncio.wait([watching], timeout=self._check.timeout_s)
        await end(watching)
        self.history.recovered_s = recovered_s
        self.history.held_at_end = {"stable": True, "failed": False}.get(self._stability.state)
        self.history.close(now())

    def summary(self) -> CheckRecord:
        record = self.history.summary()
        if self._stability is not None:
            record["stability"] = self._stability.record()
            if self._stability.state == "unknown" and self._stability.problem:
                record["doubts"].append(f"may not have recovered: {self._stability.problem}")
        return record


async def _wait(event: asyncio.Event, within_s: float) -> None:
    if within_s <= 0:
        await asyncio.sleep(0)
        return
    with contextlib.suppress(TimeoutError):
        await wait_for(event.wait(), within_s)


def not_holding(histories: Iterable[CheckHistory]) -> Iterator[str]:
    """Yield a reason for each check that did not pass before the first fault."""
    for history in histories:
        if not history.held_before:
            yield f"check {history.check.name} does not hold: {history.last_problem or 'no result'}"
