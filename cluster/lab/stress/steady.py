"""The workload of a StressProfile: fills the cluster, and then measures it under a steady load."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import replace

from actors import control
from actors.control import messages
from actors.errors import ActorError, HostUnavailable
from actors.placement import Machine
from actors.tasks import Tasks, end
from cluster.client.paths import resource_of
from cluster.compose.adding import LOAD_GENERATORS_GROUP
from cluster.lab.chaos.load.history import Call
from cluster.lab.chaos.observations import Observations
from cluster.lab.results import health
from cluster.lab.results.records import (
    Judgement,
)
from cluster.lab.stress import (
    conditions,
    faults,
    ray_generators,
    remote_generators,
    remote_watchers,
    verdict,
)
from cluster.lab.stress.generator_pool import GeneratorPool, Remote
from cluster.lab.stress.load import NAMESPACE, SET_LABEL, Plan, sleep_until
from cluster.lab.stress.profile import ObjectSet, Profile, has_unrendered_template
from cluster.lab.stress.reconciliation_results import ReconciliationResults
from cluster.lab.stress.records import (
    Load,
    Series,
    StressJudgement,
)
from cluster.lab.stress.runner import PROGRESS_S, Say
from cluster.lab.stress.session import Aborted, Session
from cluster.lab.stress.set_results import SetResults
from cluster.lab.stress.step import Step
from cluster.lab.stress.traffic import HOSTS_MAX, Generators
from cluster.lab.stress.usage import UsageMonitor, keep_running
from cluster.lab.stress.usage_records import UsageRecord
from cluster.machinery import readiness
from cluster.machinery.resources import Resource

POLL_S, SETTLE_S, GENERATORS_POLL_S = 0.25, 60.0, 1.0
EXPERIMENT_OVERHEAD_S = 900.0
"""Bounds the traffic during the preparation and the recovery of an experiment."""
DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"


class SteadyLoad:
    """A `runner.Workload` that replaces a profile's objects and sends its traffic."""

    def __init__(self, plan: Plan, profile: Profile) -> None:
        self._plan, self._profile = plan, profile
        self.sets = [profile.pods(plan.pods, plan.churn_per_s)] * bool(plan.pods)
        self.sets += profile.objects
        self._generators = GeneratorPool()
        self._traffic = [Generators(each) for each in profile.traffic]
        self._experiment: Judgement | None = None
        self._watchers = remote_watchers.Progress({})
        self._final_polls: list[Callable[[], Awaitable[None]]] = []
        """These show that the watchers' hosts have lasted until the end of a step."""
        self._step = Step(self._generators.sets)
        self.ray_hosts: Sequence[Machine] = ()
        """The hosts of the generators, for a cluster that raykube does not manage."""
        self.monitor = UsageMonitor(profile)
        self.findings = verdict.Findings()
        for each in profile.traffic:
            if each.http and has_unrendered_template(each.http):
                text = "the request is sent as written; set http.variants to render its template"
                self.findings.warnings.append(f"{each.name}: {text}")
        self.tracker = self._generators.pods

    @property
    def can_spread_requests(self) -> bool:
        """Whether other hosts may send the requests. An experiment may take any of them down."""
        return bool(self.sets) and not self._plan.experiment

    def use_cluster(
        self, directory: str, watcher_actors: Sequence[str], generators: Mapping[str, Remote]
    ) -> None:
        """Observe the cluster in `directory`, and leave the load to these actors, if any."""
        self._generators.remotes = generators
        self.monitor.directory = directory
        self._watchers = remote_watchers.Progress(dict.fromkeys(watcher_actors, 0))

    def load(self) -> Load:
        return {
            "--watchers": self._plan.watchers,
            "--faults": bool(self._plan.experiment),
            **{f"{each.name}.count": each.count for each in self.sets},
            **{f"{each.name}.rate": each.churn_per_s for each in self.sets},
            **{f"{s.name}.updates": s.updates_per_s for s in self.sets if s.updates_per_s},
            **{f"{each.name}.rate": each.rate for each in self._profile.traffic},
        }

    @property
    def calls(self) -> Sequence[Call]:
        return [call for results in self._generators.sets for call in results.calls]

    def reported_s(self) -> float:
        return self._generators.reported_s()

    async def play(self, session: Session, tasks: Tasks, say: Say) -> None:
        try:
            await self._apply(session, tasks, say)
        except BaseException:
            await self._generators.salvage()
            self._step.strains = self._generators.strains()
            raise

    async def _apply(self, session: Session, tasks: Tasks, say: Say) -> None:
        if await self._prepare(session, tasks, say):
            await self._measure(session, tasks)

    async def _prepare(self, session: Session, tasks: Tasks, say: Say) -> bool:
        """Create the objects and the generators. Return whether the load can begin."""
        await self.monitor.find_subjects(session.client)
        await session.create_namespace(NAMESPACE)
        if self._generators.remotes:
            await remote_generators.authorize(session, LOAD_GENERATORS_GROUP)
        await session.await_account(NAMESPACE)
        await self._generators.begin(session, tasks)
        tasks.keep("stress", lambda: keep_running(self.monitor.process))
        tasks.keep("stress", lambda: self._report_progress(say))
        if self.ray_hosts:
            await self._watch_on_ray(session, tasks)
        elif self._watchers.received_bytes:
            tasks.keep("stress", lambda: self._follow_watchers(session))
        else:
            for _ in range(self._plan.watchers):
                tasks.keep("stress", lambda: session.watch(resource_of("pods"), NAMESPACE))
        await self._begin_record(session)
        sampling = tasks.keep("stress", lambda: self.monitor.sample(session, "fill"))
        for spec in self.sets:
            first = spec.build(1)
            resource = await session.resource(first["apiVersion"], first["kind"])
            condition = await self._condition(session, spec, resource)
            if not await self._fill(self._generators.add_set(spec, resource, condition)):
                return False
        if self._profile.operator and not self._reconciliations():
            raise Aborted("spec.operator needs a set of objects with a `ready` condition")
        await self._settle(session)
        await end(sampling)
        hosts = {name: entry.get("host", "") for name, entry in self.monitor.actors().items()}
        for generators in self._traffic:
            if self.ray_hosts and not generators.spec.has_image:
                await generators.prepare_on_ray(session, self.ray_hosts)
            else:
                await generators.prepare(session, hosts)
        return True

    async def _condition(self, session: Session, spec: ObjectSet, resource: Resource) -> str:
        """Return the set's readiness condition, or "". Raises Aborted if it needs one."""
        condition = spec.ready
        if condition is None and (
            definition := await session.client.find(DEFINITIONS, resource.group_resource)
        ):
            condition = conditions.default_condition(definition, resource.version)
        if not condition and spec.expects_operator:
            raise Aborted(f"{spec.name}: p99.ready needs a condition; set `ready`")
        if not condition and condition != spec.ready:
            text = f"the operator of {resource.kind} is not judged; set `ready` to a condition"
            self.findings.warnings.append(f"{spec.name}: {text}")
        return condition or ""

    def _reconciliations(self) -> list[ReconciliationResults]:
        return [each.reconciliations for each in self._generators.sets if each.reconciliations]

    async def _fill(self, results: SetResults, keep: int = 0) -> int:
        await self._generators.fill(results, keep)
        spec, created = results.spec, results.objects
        if created < spec.count:
            self.findings.doubts.append(f"{spec.name}: {created} of {spec.count} were created")
        return created

    async def _settle(self, session: Session) -> bool:
        """Wait until all objects are ready or there is no more progress, and return which it is.

        Raises Aborted if a default readiness condition does not seem to fit its kind.
        """
        sets = self._generators.sets
        operated = {each.reconciliations: each.spec for each in sets if each.reconciliations}
        patience_s = max([SETTLE_S, *(each.limit_s + POLL_S for each in operated)])
        done, progress_s = 0, time.monotonic()
        while left := self.tracker.pending + sum([await _unready(session, s) for s in sets]):
            reconciled = sum(e.total("completed") - e.total("terminating") for e in operated)
            total = self.tracker.started + reconciled
            if total != done:
                done, progress_s = total, time.monotonic()
            if time.monotonic() - progress_s > patience_s:
                for each, spec in operated.items():
                    if spec.ready is None and (problem := each.problem()):
                        raise Aborted(f'{problem} ("" turns this default off)')
                self.findings.doubts.append(
                    f"the steady state was not reached: {left} objects were not ready after "
                    f"{patience_s:g} s without progress"
                )
                return False
            await self._generators.sleep(2 * POLL_S)
        return True

    async def _begin_record(self, session: Session) -> None:
        self.monitor.record = UsageRecord()
        await self.monitor.scrape(session)

    async def _measure(self, session: Session, tasks: Tasks) -> None:
        """Apply the load for the plan's duration, and wait for the outstanding results."""
        plan, step = self._plan, self._step
        if not step.measures_fill():
            await self._begin_record(session)
        start_s = self._generators.schedule()
        await self._generators.start(start_s, None if plan.experiment else plan.duration_s)
        self.findings.steady_s = start_s
        await sleep_until(start_s)
        traffic_s = plan.duration_s + EXPERIMENT_OVERHEAD_S * bool(plan.experiment)
        step.traffic = [each.begin_step(plan.duration_s) for each in self._traffic]
        senders = [tasks.run("stress", each.send(traffic_s)) for each in self._traffic]
        phase = None if plan.experiment else "load"
        sampling = tasks.keep("stress", lambda: self.monitor.sample(session, phase))
        if plan.experiment:
            self._experiment = await faults.run(plan.experiment)
            step.load_s = time.monotonic() - start_s
        else:
            await self._generators.sleep(start_s + plan.duration_s - time.monotonic())
            step.load_s = plan.duration_s
        await end(sampling)
        for generators in self._traffic if plan.experiment else ():
            await generators.stop()
        await self._generators.finish(with_pods=step.must_keep_up)
        await self.monitor.scrape(session)
        await asyncio.gather(*senders, return_exceptions=True)  # `tasks` reports exceptions.
        await asyncio.gather(*(poll() for poll in self._final_polls))
        # An experiment's faults are removed by now, so a sample could not show their errors.
        if not plan.experiment:
            for generators in self._traffic:
                self.findings.warnings += await generators.sample_pods(session.client)
        await self.monitor.read_logs(session.client, time.monotonic() - start_s)
        await self._generators.snapshot()
        step.strains = self._generators.strains()

    async def _watch_on_ray(self, session: Session, tasks: Tasks) -> None:
        total, received = self._plan.watchers, self._watchers.received_bytes
        count = min(total, len(self.ray_hosts), HOSTS_MAX)
        shares = [(session.client.config, len(range(n, total, count))) for n in range(count)]
        workers = ray_generators.start(self.ray_hosts, ray_generators.WatchGenerator, shares)

        async def poll(name: str) -> None:
            try:
                received[name] = await workers[name].call()
            except HostUnavailable as error:
                self._watchers.problems[name] = f"the watchers did not run to the end: {error}"
            session.watched_bytes = sum(received.values())

        async def poll_all() -> None:
            await asyncio.gather(*map(poll, workers.keys() - self._watchers.problems.keys()))

        async def follow() -> None:
            while True:
                await asyncio.sleep(GENERATORS_POLL_S)
                await poll_all()

        await poll_all()
        tasks.keep("stress", follow)
        self._final_polls.append(poll_all)

    async def _follow_watchers(self, session: Session) -> None:
        directory = self.monitor.directory
        while True:
            with contextlib.suppress(ActorError):  # The next report includes these bytes.
                actors = await asyncio.to_thread(control.call, directory, messages.GetStatus())
                session.watched_bytes += self._watchers.update(actors)
            await asyncio.sleep(GENERATORS_POLL_S)

    async def _report_progress(self, say: Say) -> None:
        while True:
            await asyncio.sleep(PROGRESS_S)
            for own in self._reconciliations():
                completed, backlog = own.total("completed"), own.total("backlog")
                say(f"{own.name}: {completed} reconciled, {backlog} waiting")
            for row in (each.measurements() for each in self._step.traffic):
                say(f"{row['name']}: {row['requests']} requests, {row['failedRequests']} failed")

    def judge(self, seen: Observations, session: Session) -> StressJudgement:
        result = self._complete(self._judge_step(seen, session), seen, session)
        return faults.joined(result, self._experiment) if self._experiment else result

    def _judge_step(self, seen: Observations, session: Session) -> StressJudgement:
        plan, record = self._plan, self.monitor.record
        found = replace(
            self.findings, objectives=[], pods=self.tracker.pods, doubts=[*self.findings.doubts],
            warnings=[*self.findings.warnings, *record.warnings],
        )  # fmt: skip
        found.warnings += self.monitor.disruptions.warnings()
        if plan.pods and not plan.churn_per_s:
            found.doubts.append("writes and pod starts are measured only under churn; set --churn")
        # An experiment may block requests or take down a generator's host on purpose.
        shortfalls = found.warnings if plan.experiment else found.doubts
        if plan.watchers and found.pods and not session.watched_bytes:
            found.doubts.append("the watchers received no event")
        elif found.pods:
            shortfalls += self._watchers.doubts()
        shortfalls += self._step.shortfalls()
        problems = [
            *self.monitor.health.problems(self._profile.operator.get("ignoreErrors", ())),
            *self._step.overdue_deletions(),
        ]
        if plan.experiment:  # Its faults cause restarts and errors, and it judges the recovery.
            found.warnings += (problem.text for problem in problems)
        else:
            found.claims = [*health.claims(self.monitor.health.evidence, problems)]
            self._step.problems = problems
        return self._step.judge(seen, found, record.summary(), self._profile.failed_percent)

    def _complete(
        self, result: StressJudgement, seen: Observations, session: Session
    ) -> StressJudgement:
        """Add the parts of the result that describe the whole run."""
        plan, seconds = self._plan, result["figures"]["seconds"] or 1
        result["figures"] |= {
            "secondsUntilFull": self.findings.steady_s and result["fillSeconds"],
            "watchedMegabytesPerSecond": round(session.watched_bytes / seconds / 1e6, 2),
        }
        result["plan"] = {
            "pods": plan.pods, "churnPerSecond": plan.churn_per_s, "watchers": plan.watchers,
            "durationSeconds": plan.duration_s,
        }  # fmt: skip
        result["begunUnixSeconds"] = round(time.time() - time.monotonic() + seen.begun_s, 3)
        result["generators"] = self._generators.records()
        result["series"] = dict(self._series(seen))
        return result

    def _series(self, seen: Observations) -> Iterator[tuple[str, Series]]:
        for own in self._reconciliations():
            yield own.name, own.series(seen.begun_s)
        for generators in self._traffic:
            yield generators.spec.name, generators.series(seen.begun_s)


async def _unready(session: Session, results: SetResults) -> int:
    """Return how many objects of a set still wait for their operator or controller."""
    if own := results.reconciliations:
        return own.total("backlog") + own.total("terminating")
    resource = results.resource
    test = readiness.TESTS.get(resource.group_kind)
    if not test or resource.kind in ("Pod", "Job", "PersistentVolumeClaim"):
        return 0
    selector = f"{session.selector},{SET_LABEL}={results.spec.name}"
    page = await session.client.list(resource, NAMESPACE, label_selector=selector)
    return sum(not test(item) for item in page["items"])
