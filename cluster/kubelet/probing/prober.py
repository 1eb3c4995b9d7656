"""Runs the liveness, readiness and startup probes of one container until the container exits."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.kubelet.pods.pod_worker import Health
from cluster.kubelet.probing.handlers import HandlerFailed, Handlers
from cluster.kubelet.stats.probe_results import ProbeResults
from cluster.machinery.meta import Object

KINDS = ("startup", "liveness", "readiness")


@dataclass(frozen=True)
class ProbeSettings:
    """The settings of one probe, with upstream's defaults."""

    initial_delay_s: float = 0.0
    period_s: float = 10.0
    timeout_s: float = 1.0
    success_threshold: int = 1
    failure_threshold: int = 3

    @classmethod
    def of(cls, probe: Object) -> ProbeSettings:
        return cls(
            float(probe.get("initialDelaySeconds") or 0),
            float(probe.get("periodSeconds") or 10),
            float(probe.get("timeoutSeconds") or 1),
            int(probe.get("successThreshold") or 1),
            int(probe.get("failureThreshold") or 3),
        )


@dataclass(frozen=True)
class Verdict:
    """A probe's current state, its last result, and the number of consecutive such results."""

    passed: bool
    last: bool | None = None
    run: int = 0


def initial_verdict(kind: str) -> Verdict:
    """Return the initial state: live, but neither started nor ready."""
    return Verdict(passed=kind == "liveness")


def next_verdict(verdict: Verdict, succeeded: bool, settings: ProbeSettings) -> Verdict:
    """Return a probe's state after a new result.

    The state changes only when the success or failure threshold is reached.
    """
    run = verdict.run + 1 if verdict.last == succeeded else 1
    threshold = settings.success_threshold if succeeded else settings.failure_threshold
    passed = succeeded if run >= threshold else verdict.passed
    return replace(verdict, passed=passed, last=succeeded, run=run)


class ContainerProber:
    """Runs one container's probes, updates `health`, and calls `on_change()` after each change.

    `tell(reason, message)` records Unhealthy and ProbeWarning events. `results` counts the probe
    results.
    """

    def __init__(
        self,
        container: Object,
        container_id: str,
        pod_ip: str,
        handlers: Handlers,
        seams: Seams,
        on_change: Callable[[], None],
        tell: Callable[[str, str], None],
        results: ProbeResults,
        *,
        was_ready: bool = False,
    ) -> None:
        self._container = container
        self._container_id = container_id
        self._pod_ip = pod_ip
        self._handlers = handlers
        self._seams = seams
        self._on_change = on_change
        self._tell = tell
        self._results = results
        self._probes = {k: container[f"{k}Probe"] for k in KINDS if f"{k}Probe" in container}
        self._verdicts = {kind: initial_verdict(kind) for kind in self._probes}
        if was_ready:  # An adopted container keeps its state until a probe says otherwise.
            self._verdicts = {kind: Verdict(passed=True) for kind in self._probes}
        self._tasks = Tasks(seams.clock)
        self._dead = False

    @property
    def health(self) -> Health:
        def passed(kind: str) -> bool:
            return self._verdicts[kind].passed if kind in self._verdicts else True

        started = passed("startup")
        live = not self._dead and (passed("liveness") or not started)
        return Health(started, live, started and passed("readiness"))

    def start(self) -> None:
        if "startup" in self._probes:
            self._spawn("startup")
        else:
            self._start_others()

    def _start_others(self) -> None:
        for kind in ("liveness", "readiness"):
            if kind in self._probes:
                self._spawn(kind)

    def _spawn(self, kind: str) -> None:
        self._tasks.keep(f"{kind} probe", partial(self._run, kind), self._container["name"])

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _run(self, kind: str) -> None:
        settings = ProbeSettings.of(self._probes[kind])
        clock = self._seams.clock
        await clock.sleep(settings.initial_delay_s)
        while True:
            began_s = clock.now()
            succeeded = await self._check(kind, settings)
            took_s = clock.now() - began_s
            self._results.note(self._container["name"], kind, succeeded, took_s)
            if self._count(kind, succeeded, settings):
                return
            await clock.sleep(max(0.01, settings.period_s - (clock.now() - began_s)))

    def _count(self, kind: str, succeeded: bool, settings: ProbeSettings) -> bool:
        """Record a result, and return whether this probe is finished."""
        before, old = self.health, self._verdicts[kind]
        new = self._verdicts[kind] = next_verdict(old, succeeded, settings)
        if kind == "startup":
            self._dead = not new.passed and not succeeded and new.run >= settings.failure_threshold
            if new.passed:
                self._start_others()
        if self.health != before:
            self._on_change()
        return kind == "startup" and (new.passed or self._dead)

    async def _check(self, kind: str, settings: ProbeSettings) -> bool:
        problem = warning = ""
        margin_s = _MARGIN_S if self._probes[kind].keys() & {"exec", "grpc"} else 0.0
        try:
            async with asyncio.timeout(settings.timeout_s + margin_s):
                warning = await self._handlers.run(
                    self._probes[kind],
                    self._container,
                    self._container_id,
                    self._pod_ip,
                    settings.timeout_s,
                )
        except HandlerFailed as failure:
            problem = str(failure)
        except TimeoutError:
            problem = f"no response within {settings.timeout_s:g}s"
        except OSError as error:
            problem = str(error)
        if problem:
            self._tell("Unhealthy", f"{kind.capitalize()} probe failed: {problem}")
        if warning:
            self._tell("ProbeWarning", f"{kind.capitalize()} probe warning: {warning}")
        return not problem


_MARGIN_S = 0.2
"""Extra time for handlers that enforce the timeout themselves and give a better error."""
