"""Computes when the containers of a simulated pod start, become ready and exit.

`advance` is a pure function of the previous state, the pod and the current time, and may be called
at any time. The real kubelet's `pod_worker` decides which containers to start and stop. This module
applies those decisions after the delays that the pod's behaviour specifies.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from cluster.engine.interface.containers import Container
from cluster.kubelet.containers.backoff import Backoff, Limits
from cluster.kubelet.pods import pod_status, pod_worker
from cluster.kubelet.pods.intent import ForcedTermination, PodIntent
from cluster.kubelet.pods.pod_worker import Finished, Health, Kill, ObservedPod, Start, StartFailure
from cluster.kubelet.simulated.behaviour import Behaviour, Exit, StartError
from cluster.machinery import meta
from cluster.machinery.meta import Object

RUNTIME = "simulated"
TERMINATED, KILLED = 143, 137
_PASSES_MAX = 64
_KEPT_ATTEMPTS = 2


@dataclass(frozen=True)
class End:
    """The Unix time at which a running container exits, and its exit code."""

    at_s: float
    exit_code: int


@dataclass(frozen=True, slots=True)
class PodLifecycle:
    """The state of a simulated pod. `began_s` is when the node accepted it.

    `kills` holds the requested container stops by container ID. Pending and failed container
    creations, their counts and the restart back-offs are keyed by container name. `status` is the
    latest pod status.
    """

    began_s: float
    pod_ip: str = ""
    containers: tuple[Container, ...] = ()
    intent: PodIntent = field(default_factory=PodIntent)
    kills: Mapping[str, End] = field(default_factory=dict)
    due: Mapping[str, float] = field(default_factory=dict)
    failures: Mapping[str, StartFailure] = field(default_factory=dict)
    tries: Mapping[str, int] = field(default_factory=dict)
    backoffs: Mapping[str, Backoff] = field(default_factory=dict)
    unready_until_s: float = 0.0
    """A fault makes the containers unready until this time."""
    status: Object = field(default_factory=dict)


@dataclass(frozen=True)
class Step:
    """The result of `advance`.

    `finished` means that no container is running or will run again. `wake_at_s` is the time at
    which to call `advance` again, or None if no further change is scheduled.
    """

    life: PodLifecycle
    finished: bool
    wake_at_s: float | None
    hung: tuple[str, ...] = ()
    """The IDs of the running containers that fail their liveness probe."""


def advance(
    life: PodLifecycle,
    pod: Object,
    behaviour: Behaviour,
    now_s: float,
    host_ip: str,
    limits: Limits | None = None,
) -> Step:
    """Advance a pod's lifecycle to `now_s`. The returned state includes the status to report."""
    return _Advance(life, pod, behaviour, now_s, limits or Limits()).run(host_ip)


class _Advance:
    def __init__(
        self, life: PodLifecycle, pod: Object, behaviour: Behaviour, now_s: float, limits: Limits
    ) -> None:
        self._life = life
        self._given = pod
        self._behaviour = behaviour
        self._now_s = now_s
        self._limits = limits
        self._key = meta.key(pod)
        self._containers = list(life.containers)
        self._kills = dict(life.kills)
        self._due = dict(life.due)
        self._failures = dict(life.failures)
        self._tries = dict(life.tries)
        self._backoffs = dict(life.backoffs)
        self._intent = life.intent

    def run(self, host_ip: str) -> Step:
        self._evict()
        for _ in range(_PASSES_MAX):
            self._end_what_is_due()
            pod, observed = self._pod(), self._observed()
            decision = pod_worker.decide(pod, observed, self._now_s, self._limits)
            self._intent = decision.intent
            if not any([self._act(action) for action in decision.actions]):
                break
        status = pod_status.build(pod, observed, decision, self._now_s, [host_ip])
        finished = decision.is_finished
        wake_at_s = min(self._times(decision.wake_at_s, finished), default=None)
        hung = tuple(key for key, health in observed.health.items() if not health.live)
        return Step(self._changed(status), finished, wake_at_s, hung)

    def _changed(self, status: Object) -> PodLifecycle:
        return replace(
            self._life,
            containers=tuple(self._containers),
            kills=self._kills,
            due=self._due,
            failures=self._failures,
            tries=self._tries,
            backoffs=self._backoffs,
            intent=self._intent,
            status=status,
        )

    def _times(self, decided_s: float | None, finished: bool) -> Iterator[float]:
        """Yield the times at which the pod's state is scheduled to change."""
        if finished:
            return
        if decided_s is not None:
            yield decided_s
        yield from (end.at_s for c in self._running() if (end := self._end_of(c)) is not None)
        changes = [*self._due.values()]
        for container in self._running():
            changes += [self._ready_s(container), self._hang_s(container)]
        yield from (at_s for at_s in changes if self._now_s < at_s < math.inf)
        evict_s = self._evict_s()
        if evict_s is not None and not self._intent.forced:
            yield evict_s

    def _running(self) -> Iterable[Container]:
        return (container for container in self._containers if container.running)

    def _pod(self) -> Object:
        """Return the pod with its latest simulated status, which the API server may not have
        yet.
        """
        began = {"startTime": meta.format_time(self._life.began_s)}
        status: Object = began | (self._given.get("status") or {})
        own = self._life.status
        if own:
            types = {condition["type"] for condition in own["conditions"]}
            others = [c for c in status.get("conditions") or () if c.get("type") not in types]
            status |= own | {"conditions": [*own["conditions"], *others]}
        return self._given | {"status": status}

    def _observed(self) -> ObservedPod:
        return ObservedPod(
            containers=self._containers,
            health={each.container_id: self._health(each) for each in self._running()},
            failures=self._failures,
            backoffs=self._backoffs,
            pod_ips=[self._life.pod_ip] if self._life.pod_ip else [],
            runtime=RUNTIME,
            intent=self._intent,
        )

    def _health(self, container: Container) -> Health:
        is_live = self._now_s < self._hang_s(container)
        return Health(live=is_live, ready=self._ready_s(container) <= self._now_s)

    def _hang_s(self, container: Container) -> float:
        """Return the time from which a container fails its liveness probe."""
        hang, name, number = self._behaviour.hang, container.name, container.attempt
        if hang is None or not self._applies(hang, "hang?", name, number):
            return math.inf
        if not pod_worker.container_spec(self._given, name).get("livenessProbe"):
            return math.inf
        return container.started_at_s + hang.after.at(self._draw("hang", name, number))

    def _draw(self, *what: object) -> float:
        return self._behaviour.draw(self._key, *what)

    def _ready_s(self, container: Container) -> float:
        share = self._draw("ready", container.name, container.attempt)
        ready_s = container.started_at_s + self._behaviour.ready.at(share)
        return max(ready_s, self._life.unready_until_s)

    def _evict_s(self) -> float | None:
        eviction = self._behaviour.evict
        if eviction is None or self._draw("evict?") >= eviction.share:
            return None
        return self._life.began_s + eviction.after.at(self._draw("evict"))

    def _evict(self) -> None:
        eviction, at_s = self._behaviour.evict, self._evict_s()
        ended = pod_worker.is_terminal(self._pod())
        if eviction is not None and at_s is not None and at_s <= self._now_s and not ended:
            forced = ForcedTermination("Evicted", eviction.message, math.inf)
            self._intent = replace(self._intent, forced=forced)

    def _end_what_is_due(self) -> None:
        for index, container in enumerate(self._containers):
            end = self._end_of(container) if container.running else None
            if end is not None and end.at_s <= self._now_s:
                self._kills.pop(container.container_id, None)
                self._containers[index] = _ended(container, end)

    def _end_of(self, container: Container) -> End | None:
        """Return the time and exit code of a simulated container's exit, or None if it keeps
        running.

        A container exits either on its own or after a stop request, whichever comes first.
        """
        asked, own = self._kills.get(container.container_id), self._own_end(container)
        found = [end for end in (own, asked) if end is not None]
        return min(found, key=lambda end: end.at_s, default=None)

    def _act(self, action: Start | Kill | Finished) -> bool:
        """Apply an action, and return whether it changed anything."""
        if isinstance(action, Start):
            return self._start(action)
        return isinstance(action, Kill) and self._stop(action)

    def _start(self, action: Start) -> bool:
        name = action.name
        if not action.attempt and not self._is_due(name):
            return False
        if self._fails(name):
            return True
        self._due.pop(name, None)
        self._failures.pop(name, None)
        if action.backoff is not None:
            self._backoffs[name] = action.backoff
        container = _started(self._given, action, self._now_s)
        self._containers = [*self._without_old(name), container]
        return True

    def _is_due(self, name: str) -> bool:
        """Whether the simulated delay before a container's first start has elapsed."""
        if name not in self._due:
            delay_s = self._behaviour.start.at(self._draw("start", name))
            self._due[name] = self._now_s + delay_s
        return self._due[name] <= self._now_s

    def _fails(self, name: str) -> bool:
        error, tried = self._behaviour.fail_start, self._tries.get(name, 0)
        if error is None or not self._applies(error, "failStart", name, tried):
            return False
        self._tries[name] = tried + 1
        self._due.pop(name, None)
        retry_at_s = self._now_s + self._limits.initial_s
        self._failures[name] = StartFailure(error.reason, error.message, retry_at_s)
        return True

    def _applies(self, part: Exit | StartError, what: str, name: str, number: int) -> bool:
        in_time = part.attempts is None or number < part.attempts
        return in_time and self._draw(what, name, number) < part.share

    def _without_old(self, name: str) -> list[Container]:
        old = [c for c in self._containers if c.name == name][: 1 - _KEPT_ATTEMPTS or None]
        return [container for container in self._containers if container not in old]

    def _own_end(self, container: Container) -> End | None:
        """Return the exit that a container makes if it is not stopped, or None if it keeps
        running.

        Regular init containers exit immediately.
        """
        name, number = container.name, container.attempt
        init = {c["name"]: c for c in pod_worker.init_containers(self._given)}
        if name in init:
            return None if pod_worker.is_sidecar(init[name]) else End(container.started_at_s, 0)
        ends = self._behaviour.exit
        if ends is None or not self._applies(ends, "exit?", name, number):
            return None
        after_s = ends.after.at(self._draw("exit", name, number))
        return End(container.started_at_s + after_s, ends.code)

    def _stop(self, action: Kill) -> bool:
        if not action.may_signal:
            return False
        grace_s = max(action.grace_s, action.min_grace_s)
        end = End(self._now_s + grace_s, KILLED)
        if (requested := self._kills.get(action.container_id)) is None:
            takes_s = self._behaviour.stop.at(self._draw("stop", action.name))
            if takes_s <= grace_s:
                end = End(self._now_s + takes_s, self._code_on_sigterm(action.container_id))
        elif requested.at_s <= end.at_s:
            return False
        self._kills[action.container_id] = end
        return True

    def _code_on_sigterm(self, container_id: str) -> int:
        container = next(each for each in self._running() if each.container_id == container_id)
        hang = self._behaviour.hang
        return hang.code if hang and not self._health(container).live else TERMINATED


def container_id(pod: Object, name: str, attempt: int) -> str:
    text = f"{pod['metadata']['uid']}\0{name}\0{attempt}"
    return hashlib.blake2b(text.encode(), digest_size=32).hexdigest()


def _started(pod: Object, action: Start, now_s: float) -> Container:
    return Container(
        pod_uid=pod["metadata"]["uid"],
        name=action.name,
        attempt=action.attempt,
        container_id=container_id(pod, action.name, action.attempt),
        log_path="",
        running=True,
        started_at_s=now_s,
    )


def _ended(container: Container, end: End) -> Container:
    return replace(
        container,
        running=False,
        finished_at_s=max(end.at_s, container.started_at_s),
        exit_code=end.exit_code,
        reason="Completed" if end.exit_code == 0 else "Error",
    )
