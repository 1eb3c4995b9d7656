"""The workload of a StressProfile: fills the cluster, and then measures it under churn."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence

from actors import control
from actors.errors import ActorError
from actors.tasks import Tasks, end
from cluster.chaos.history import Call
from cluster.chaos.verdict import Observations, Row
from cluster.client.paths import resource_of
from cluster.stress import faults, remote_watchers, verdict
from cluster.stress.load import NAMESPACE, SET_LABEL, Plan, Population
from cluster.stress.pod_tracker import PodTracker
from cluster.stress.profile import Profile
from cluster.stress.runner import Say
from cluster.stress.session import Session

POLL_S, SETTLE_S, GENERATORS_POLL_S = 0.5, 60.0, 1.0


class SteadyLoad:
    """A `runner.Workload` that creates a profile's objects and then replaces them at a fixed
    rate.
    """

    def __init__(self, plan: Plan, profile: Profile) -> None:
        self._plan, self._profile = plan, profile
        self._sets = [profile.pods(plan.pods, plan.churn_per_s)] * bool(plan.pods)
        self._sets += profile.objects
        self._populations: list[Population] = []
        self._experiment: Row | None = None
        self._generators = remote_watchers.Progress({})
        self._folder = ""
        self.findings = verdict.Findings()
        self.tracker = PodTracker(lambda pod: pod["metadata"]["labels"].get(SET_LABEL, ""))

    def use_generators(self, folder: str, names: Sequence[str]) -> None:
        """Run the watchers in the named load generator actors, if there are any.

        `folder` is the cluster directory.
        """
        self._folder, self._generators = folder, remote_watchers.Progress(dict.fromkeys(names, 0))

    async def _follow_generators(self, session: Session) -> None:
        while True:
            with contextlib.suppress(ActorError):  # The next report includes these bytes.
                actors = await asyncio.to_thread(control.call, self._folder, {"verb": "status"})
                session.watched_bytes += self._generators.update(actors)
            await asyncio.sleep(GENERATORS_POLL_S)

    @property
    def calls(self) -> Sequence[Call]:
        return [call for population in self._populations for call in population.calls]

    async def play(self, session: Session, tasks: Tasks, say: Say) -> None:
        await session.create_namespace(NAMESPACE)
        await session.await_account(NAMESPACE)
        if self._generators.received_bytes:
            tasks.keep("stress", lambda: self._follow_generators(session))
        else:
            for _ in range(self._plan.watchers):
                tasks.keep("stress", lambda: session.watch(resource_of("pods"), NAMESPACE))
        lists = []
        for spec in self._sets:
            first = spec.build(1)
            resource = await session.resource(first["apiVersion"], first["kind"])
            self._populations.append(
                population := Population(session, self.tracker, spec, resource)
            )
            tasks.keep("stress", population.read)
            lists.append(tasks.keep("stress", population.list))
            await population.fill()
            if (created := len(population.objects)) < spec.count:
                self.findings.doubts.append(f"{spec.name}: {created} of {spec.count} were created")
                if not created:
                    return
        if unready := await self._settle():
            self.findings.doubts.append(
                f"the steady state was not reached: {unready} pods and workloads "
                f"were not Ready after {SETTLE_S:g} s without progress"
            )
        await end(*lists)  # They start again, so that even a short run measures a list.
        self.findings.steady_s = time.monotonic()
        for population in self._populations:
            tasks.keep("stress", population.churn)
            tasks.keep("stress", population.list)
        if self._plan.experiment:
            self._experiment = await faults.run(self._plan.experiment)
        else:
            await asyncio.sleep(self._plan.duration_s)

    async def _settle(self) -> int:
        """Wait until all objects are ready or no more pods start, and return the number still
        unready.
        """
        started, progress_s = 0, time.monotonic()
        while True:
            left = self.tracker.pending + sum([await each.unready() for each in self._populations])
            if self.tracker.started != started:
                started, progress_s = self.tracker.started, time.monotonic()
            if not left or time.monotonic() - progress_s > SETTLE_S:
                return left
            await asyncio.sleep(POLL_S)

    def judge(self, seen: Observations, session: Session) -> Row:
        found, plan = self.findings, self._plan
        calls = {population.spec.name: population.calls for population in self._populations}
        for spec in self._sets:
            found.objectives += verdict.set_objectives(
                spec, calls.get(spec.name, ()), found, seen.ended_s
            )
        if plan.pods and not plan.churn_per_s:
            found.doubts.append("writes and pod starts are measured only under churn; set --churn")
        if plan.watchers and found.pods and not session.watched_bytes:
            found.doubts.append("the watchers received no event")
        elif found.pods:  # An experiment may take down a generator's host on purpose.
            (found.warnings if plan.experiment else found.doubts).extend(self._generators.doubts())
        result = verdict.judge(seen, found, self._profile.failed_percent)
        seconds = result["figures"]["seconds"]
        result["figures"] |= {
            "secondsUntilFull": found.steady_s and round(found.steady_s - seen.begun_s, 1),
            "watchedMegabytesPerSecond": round(session.watched_bytes / seconds / 1e6, 2),
        }
        result["plan"] = {
            "pods": plan.pods, "churnPerSecond": plan.churn_per_s, "watchers": plan.watchers,
            "durationSeconds": plan.duration_s,
        }  # fmt: skip
        result["begunUnixSeconds"] = round(time.time() - time.monotonic() + seen.begun_s, 3)
        return faults.joined(result, self._experiment) if self._experiment else result
