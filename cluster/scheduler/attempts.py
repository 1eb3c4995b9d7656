"""Runs scheduling attempts: chooses a node for a pod, then binds it or reports the failure."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import Counter
from collections.abc import Coroutine, Iterable, Iterator, Mapping, Sequence
from typing import Any

from actors import prometheus
from actors.prometheus import Histogram
from actors.seams import Clock
from cluster.client import ClientError
from cluster.machinery.status import ApiError
from cluster.scheduler import extender_scheduling
from cluster.scheduler.binder import NotThere
from cluster.scheduler.binding import Binding
from cluster.scheduler.cluster_state import ClusterState
from cluster.scheduler.extenders import Extender, ExtenderError
from cluster.scheduler.framework.cycle import Cycle
from cluster.scheduler.framework.decision import Decision
from cluster.scheduler.framework.effects import Handle
from cluster.scheduler.framework.gang import schedule_group
from cluster.scheduler.framework.plugin import Nomination
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins import claim_writes
from cluster.scheduler.queue.queue import QueuedPod

log = logging.getLogger(__name__)

Work = Coroutine[Any, Any, Any]
BROKEN = "running a scheduling plugin failed; see the scheduler's log"
DURATION = "scheduler_scheduling_attempt_duration_seconds"
ATTEMPTS_S = tuple(0.001 * 2**n for n in range(15))
WAITS_S = tuple(0.01 * 2**n for n in range(20))
"""kube-scheduler's histogram buckets."""


class Metrics:
    """The scheduler's metrics, under kube-scheduler's names."""

    def __init__(self) -> None:
        self.attempts: Counter[tuple[str, str]] = Counter()
        """Attempts by result and profile."""
        self.durations: dict[tuple[str, str], Histogram] = {}
        self.algorithm, self.waited = Histogram(ATTEMPTS_S), Histogram(WAITS_S)
        self.preemptions = self.victims = 0

    def attempted(self, result: str, profile: str, duration_s: float) -> None:
        """Record an attempt and its duration. `result` is scheduled, unschedulable or error."""
        self.attempts[result, profile] += 1
        found = self.durations.setdefault((result, profile), Histogram(ATTEMPTS_S))
        found.observe(duration_s)

    def lines(self, pending: Mapping[str, int]) -> Iterator[str]:
        """Yield the metrics as Prometheus text."""
        for (result, profile), count in sorted(self.attempts.items()):
            labels = {"profile": profile, "result": result}
            yield prometheus.sample("scheduler_schedule_attempts_total", labels, count)
            yield from self.durations[result, profile].lines(DURATION, labels)
        yield from self.algorithm.lines("scheduler_scheduling_algorithm_duration_seconds", {})
        yield from self.waited.lines("scheduler_pod_scheduling_sli_duration_seconds", {})
        yield prometheus.sample("scheduler_preemption_attempts_total", {}, self.preemptions)
        yield prometheus.sample("scheduler_preemption_victims_sum", {}, self.victims)
        names = {"active": "active", "backoff": "backoff", "parked": "unschedulable"}
        for name, queue in names.items():
            yield prometheus.sample("scheduler_pending_pods", {"queue": queue}, pending[name])


class Attempts:
    """Runs scheduling attempts for queued pods.

    Decisions are made synchronously, so each decision sees all earlier ones. The API writes may be
    slow, so `begin` returns them for the caller to run asynchronously.
    """

    def __init__(
        self,
        clock: Clock,
        state: ClusterState,
        cycles: Mapping[str, Cycle],
        handles: Mapping[str, Handle],
        extenders: Sequence[Extender],
    ) -> None:
        self._clock, self._state = clock, state
        self._cycles, self._handles = cycles, handles
        self._extenders = extenders
        self.metrics = Metrics()

    def begin(self, waiting: QueuedPod) -> Work:
        """Choose a node for a queued pod, and return the asynchronous work that applies the
        result.

        This method never raises.
        """
        pod, since_s = waiting.pod, self._clock.now()
        cycle = self._cycles[pod.scheduler_name]
        try:
            for plugin in cycle.profile.groups:
                if (group := plugin.group(pod)) is not None:
                    members = self._members(waiting, cycle)
                    infos = [member.pod for member in members]
                    placed = self._placed(cycle, group.key)
                    decisions = schedule_group(cycle, infos, placed, group, plugin.name)
                    works = [self._settle(m, decisions[m.pod.uid], since_s) for m in members]
                    return _all(works)
            if interested := [e for e in self._extenders if e.interested(pod)]:
                return self._extended(waiting, cycle, interested, since_s)
            return self._settle(waiting, cycle.decide(pod), since_s)
        except Exception:
            log.exception("deciding about %s failed", pod.key)
            return self._broken(waiting, BROKEN, since_s)
        finally:
            self.metrics.algorithm.observe(self._clock.now() - since_s)

    # Groups

    def _members(self, waiting: QueuedPod, cycle: Cycle) -> list[QueuedPod]:
        """Return the given pod, followed by the other queued pods of its gang scheduling group.

        The other pods are taken out of the scheduling queue.
        """
        members, queue = [waiting], self._state.queue
        for pod in queue.pods():
            same = pod.uid != waiting.pod.uid and pod.scheduler_name == waiting.pod.scheduler_name
            if same and _group_key(cycle, pod) == _group_key(cycle, waiting.pod):
                member = queue.take(pod.key)
                members += [member] if member is not None else []
        return members

    def _placed(self, cycle: Cycle, key: str) -> int:
        return sum(_group_key(cycle, pod) == key for _, pod in self._state.columns.placed())

    # Extenders

    async def _extended(
        self, waiting: QueuedPod, cycle: Cycle, extenders: Sequence[Extender], since_s: float
    ) -> None:
        try:
            decision = await extender_scheduling.decide(waiting.pod, cycle, extenders)
        except ExtenderError as error:
            await self._broken(waiting, str(error), since_s)
            return
        binds = next((extender for extender in extenders if extender.binds), None)
        await self._settle(waiting, decision, since_s, binds)

    # Acting on a decision

    def _settle(
        self, waiting: QueuedPod, decision: Decision, since_s: float, binds: Extender | None = None
    ) -> Work:
        pod = waiting.pod
        if not decision.node:
            self.metrics.attempted("unschedulable", pod.scheduler_name, self._since(since_s))
            return self._reject(waiting, decision)
        cycle, handle = self._cycles[pod.scheduler_name], self._handles[pod.scheduler_name]
        binding = Binding(handle, self._state, cycle.profile, waiting, decision.node, binds)
        return self._bind(binding, binding.reserve(), waiting, since_s)

    def _since(self, since_s: float) -> float:
        return self._clock.now() - since_s

    def _reject(self, waiting: QueuedPod, decision: Decision) -> Work:
        """Update an unschedulable pod's nomination in memory, and return the API writes."""
        pod, nomination = waiting.pod, decision.nomination or Nomination()
        rejected_by = decision.diagnosis.plugins if decision.diagnosis else ()
        if nomination.node:
            self._state.nominate(pod, nomination.node)
        elif not nomination.keeps:
            self._state.release_nomination(pod.uid)
        if nomination.node or nomination.stale_claims:
            return self._make_room(waiting, decision.message, nomination, rejected_by)
        self._state.queue.park(waiting, rejected_by)
        return self._report(pod, decision.message, nomination)

    async def _bind(
        self, binding: Binding, refused: str, waiting: QueuedPod, since_s: float
    ) -> None:
        pod = waiting.pod
        reason = refused or await binding.finish()
        result = "error" if reason else "scheduled"
        self.metrics.attempted(result, pod.scheduler_name, self._since(since_s))
        if not reason:
            self.metrics.waited.observe(self._since(waiting.since_s))
        elif not binding.is_overtaken:
            await self._tell(pod, reason, "SchedulerError")

    async def _broken(self, waiting: QueuedPod, message: str, since_s: float) -> None:
        self.metrics.attempted("error", waiting.pod.scheduler_name, self._since(since_s))
        self._state.queue.retry(waiting)
        await self._tell(waiting.pod, message, "SchedulerError")

    async def _report(self, pod: PodInfo, message: str, nomination: Nomination) -> bool:
        node = nomination.node or (None if nomination.keeps else "")
        return await self._tell(pod, message, "Unschedulable", node)

    async def _make_room(
        self, waiting: QueuedPod, message: str, nomination: Nomination, rejected_by: Iterable[str]
    ) -> None:
        """Free the claims and evict the victims that the PostFilter plugins chose.

        The pod returns to the queue only afterwards, so that it cannot choose more victims in the
        meantime. No event would follow a failed write, so the pod is then retried.
        """
        pod, is_done = waiting.pod, False
        try:
            if await self._report(pod, message, nomination):
                for claim in nomination.stale_claims:
                    await claim_writes.deallocate(self._handles[pod.scheduler_name], claim)
                if nomination.node:
                    await self._preempt(pod, nomination)
                is_done = True
        except (ApiError, ClientError) as error:
            log.warning("failed to make room for %s: %s", pod.key, error)
        finally:
            if is_done:
                self._state.queue.park(waiting, rejected_by)
            else:
                self._state.queue.retry(waiting)

    async def _preempt(self, pod: PodInfo, nomination: Nomination) -> None:
        """Evict the pods chosen for preemption, to make room for `pod` on its nominated node.

        Pods with a lower priority that were nominated for the same node lose their nomination.
        """
        handle, node = self._handles[pod.scheduler_name], nomination.node
        self.metrics.preemptions += 1
        self.metrics.victims += len(nomination.victims)
        if nomination.victims and all(victim.terminating for victim in nomination.victims):
            return
        for other in [*self._state.nominations.on(node)]:
            if other.priority < pod.priority:
                self._state.release_nomination(other.uid)
                with contextlib.suppress(NotThere, ApiError, ClientError):
                    await handle.binder.patch_status(other.pod, {"nominatedNodeName": None})
        evictions = []
        for victim in nomination.victims:
            if abort_binding := self._state.preparing.pop(victim.uid, None):
                abort_binding()
            elif not victim.terminating:
                evictions.append(handle.binder.evict(victim.pod, pod.pod, node, pod.scheduler_name))
        for error in await asyncio.gather(*evictions, return_exceptions=True):
            if error is not None:
                raise error

    async def _tell(
        self, pod: PodInfo, message: str, reason: str, nominated: str | None = None
    ) -> bool:
        """Set the pod's PodScheduled condition. A failed write is left to the next attempt."""
        binder = self._handles[pod.scheduler_name].binder
        try:
            await binder.report_failure(pod.pod, message, reason, nominated)
        except (NotThere, ApiError, ClientError) as error:
            log.info("failed to update the scheduling condition of %s: %s", pod.key, error)
            return False
        return True


def _group_key(cycle: Cycle, pod: PodInfo) -> str:
    groups = (plugin.group(pod) for plugin in cycle.profile.groups)
    return next((group.key for group in groups if group is not None), "")


async def _all(works: Iterable[Work]) -> None:
    async with asyncio.TaskGroup() as group:
        for work in works:
            group.create_task(work)
