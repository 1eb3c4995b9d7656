"""Decides the next step for one pod, as a pure function of the pod, its containers and time.

`decide` is level-triggered, so it can be called at any time, including after a kubelet restart. It
returns the containers to start or stop, and the latest time at which it must be called again.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from cluster.kubelet.allocation.resizing import AllocatedResources
from cluster.kubelet.containers import backoff
from cluster.kubelet.containers.backoff import Backoff, Limits
from cluster.kubelet.runtimes.base import Container
from cluster.machinery import meta

Object = dict[str, Any]

RESTART_ALL = "RestartAllContainers"
DEADLINE_MESSAGE = "Pod was active on the node longer than the specified deadline"


@dataclass(frozen=True)
class Health:
    """The probe results of a running container. A container without probes has the defaults."""

    started: bool = True
    live: bool = True
    ready: bool = True


@dataclass(frozen=True)
class StartFailure:
    """A container could not be created, and is retried at `retry_at_s`."""

    reason: str
    message: str
    retry_at_s: float


@dataclass(frozen=True)
class ForcedTermination:
    """A termination that the node initiated, such as an eviction.

    The pod fails with this reason.
    """

    reason: str
    message: str
    grace_s: float


@dataclass(frozen=True)
class ObservedPod:
    """The observed state of a pod.

    `containers` holds all known container instances, oldest first. `health` is keyed by container
    ID, and the other mappings are keyed by container name. A running container that is missing from
    `health` is still being started. `runtime` is the name of the container runtime.
    """

    containers: Sequence[Container] = ()
    health: Mapping[str, Health] = field(default_factory=dict)
    failures: Mapping[str, StartFailure] = field(default_factory=dict)
    backoffs: Mapping[str, Backoff] = field(default_factory=dict)
    pod_ips: Sequence[str] = ()
    runtime: str = "process"
    ending: ForcedTermination | None = None
    allocated: AllocatedResources | None = None
    devices: Mapping[str, Sequence[Object]] = field(default_factory=dict)
    """The device status entries by container name."""
    before: Mapping[str, Container] = field(default_factory=dict)
    """The last attempts before a restart of all containers. `containers` then holds later ones."""

    def latest(self, name: str) -> Container | None:
        return self.attempts(name)[-1] if self.attempts(name) else None

    def attempts(self, name: str) -> list[Container]:
        return [container for container in self.containers if container.name == name]

    def is_started(self, name: str) -> bool:
        found = self.latest(name)
        health = self.health.get(found.container_id) if found and found.running else None
        return health is not None and health.started


@dataclass(frozen=True)
class Start:
    """The action of starting a container.

    `attempt` is its restart count, and `backoff` is the back-off state to record for it.
    """

    name: str
    attempt: int
    backoff: Backoff | None = None


@dataclass(frozen=True)
class Kill:
    """Stop a container: preStop hook and SIGTERM, then SIGKILL after `grace_s`."""

    container_id: str
    name: str
    grace_s: float
    message: str


@dataclass(frozen=True)
class Finished:
    """No container runs or will run again, so the pod can be cleaned up."""


Action = Start | Kill | Finished


@dataclass(frozen=True)
class Decision:
    """The actions to take. `waiting` maps containers in back-off to their next start time."""

    actions: tuple[Action, ...] = ()
    waiting: Mapping[str, float] = field(default_factory=dict)
    wake_at_s: float | None = None


def is_sidecar(container: Object) -> bool:
    """Whether an init container keeps running alongside the app containers."""
    return container.get("restartPolicy") == "Always"


def init_containers(pod: Object) -> list[Object]:
    return list(pod["spec"].get("initContainers") or ())


def app_containers(pod: Object) -> list[Object]:
    return list(pod["spec"].get("containers") or ())


def ephemeral_containers(pod: Object) -> list[Object]:
    """Return the ephemeral containers. They run once and do not affect the pod's phase."""
    return list(pod["spec"].get("ephemeralContainers") or ())


def all_containers(pod: Object) -> list[Object]:
    return [*init_containers(pod), *app_containers(pod), *ephemeral_containers(pod)]


def field_path(pod: Object, name: str) -> str:
    """Return the path of a container in the pod's spec, for events."""
    kind = "containers"
    if any(c["name"] == name for c in init_containers(pod)):
        kind = "initContainers"
    elif any(c["name"] == name for c in ephemeral_containers(pod)):
        kind = "ephemeralContainers"
    return f"spec.{kind}{{{name}}}"


def restart_policy(pod: Object) -> str:
    return str(pod["spec"].get("restartPolicy") or "Always")


def should_restart(pod: Object, container: Object, ended: Container) -> bool:
    """Whether the restart policy requires an exited container to be restarted.

    The container's own rules and policy take precedence over the pod's (KEP-5307).
    """
    if any(_matches(rule, ended) for rule in _rules(container)):
        return True
    policy = container.get("restartPolicy") or restart_policy(pod)
    if policy == "Always":
        goes_on = container in app_containers(pod) or is_sidecar(container)
        return goes_on or ended.exit_code != 0
    return bool(policy == "OnFailure" and ended.exit_code != 0)


def _rules(container: Object) -> list[Object]:
    return list(container.get("restartPolicyRules") or ())


def _matches(rule: Object, ended: Container) -> bool:
    """Whether a restart rule matches this exit code."""
    codes = rule.get("exitCodes") or {}
    listed = ended.exit_code in (codes.get("values") or ())
    return bool(listed == (codes.get("operator") == "In"))


def may_restart_all(pod: Object) -> bool:
    """Whether any container has a rule that restarts all containers (KEP-5532)."""
    rules = (rule for container in all_containers(pod) for rule in _rules(container))
    return any(rule.get("action") == RESTART_ALL for rule in rules)


def _restarts_all(container: Object, ended: Container) -> bool:
    """Whether the first rule that matches the exit code restarts all containers."""
    first = next((rule for rule in _rules(container) if _matches(rule, ended)), {})
    return first.get("action") == RESTART_ALL


def _all_restart_at_s(pod: Object, observed: ObservedPod) -> float:
    """Return when a RestartAllContainers rule last triggered, or -inf if none has."""
    ends = [
        ended.finished_at_s
        for container in [*init_containers(pod), *app_containers(pod)]
        for ended in observed.attempts(container["name"])
        if not ended.running and _restarts_all(container, ended)
    ]
    return max(ends, default=-math.inf)


def after_restart_of_all(pod: Object, observed: ObservedPod) -> ObservedPod:
    """Return the observed pod state, hiding containers that predate a restart of all containers.

    Such a restart is triggered by a restart rule with the action RestartAllContainers.
    """
    since_s = _all_restart_at_s(pod, observed) if may_restart_all(pod) else -math.inf
    if since_s == -math.inf:
        return observed
    later = [each for each in observed.containers if each.started_at_s > since_s]
    before = {each.name: each for each in observed.containers if each not in later}
    return replace(observed, containers=later, before=before)


def are_all_restarting(pod: Object, observed: ObservedPod) -> bool:
    """Whether a restart of all containers is still in progress."""
    later = after_restart_of_all(pod, observed)
    return any(later.latest(name) is None for name in later.before)


def is_initialized(pod: Object, observed: ObservedPod) -> bool:
    """Whether the pod has finished initialization.

    This is true if an app container has started or the last init container has completed. A sidecar
    counts as completed once it has started. Earlier init containers need no check, because they run
    in order.
    """
    if any(observed.latest(container["name"]) for container in app_containers(pod)):
        return True
    return all(_is_done(container, observed) for container in init_containers(pod)[-1:])


def _is_done(container: Object, observed: ObservedPod) -> bool:
    if is_sidecar(container):
        return observed.is_started(container["name"])
    last = observed.latest(container["name"])
    return last is not None and not last.running and last.exit_code == 0


def init_failed(pod: Object, observed: ObservedPod) -> bool:
    """Whether an init container has failed and will not be restarted."""
    if is_initialized(pod, observed):
        return False
    for container in init_containers(pod):
        last = observed.latest(container["name"])
        if last is None or last.running or last.exit_code == 0 or is_sidecar(container):
            continue
        if not should_restart(pod, container, last):
            return True
    return False


def is_complete(pod: Object, observed: ObservedPod) -> bool:
    """Whether all app containers have exited and will not be restarted, or can never start."""
    if init_failed(pod, observed):
        return True
    for container in app_containers(pod):
        last = observed.latest(container["name"])
        if last is None or last.running or should_restart(pod, container, last):
            return False
    return True


def deadline_s(pod: Object) -> float | None:
    """Return the wall time at which activeDeadlineSeconds expires, or None."""
    seconds = pod["spec"].get("activeDeadlineSeconds")
    started = (pod.get("status") or {}).get("startTime")
    if seconds is None or started is None:
        return None
    return meta.parse_time(started) + float(seconds)


def is_past_deadline(pod: Object, now_s: float) -> bool:
    deadline = deadline_s(pod)
    return deadline is not None and now_s >= deadline


def is_terminal(pod: Object) -> bool:
    """Whether the pod's phase is Succeeded or Failed."""
    return (pod.get("status") or {}).get("phase") in ("Succeeded", "Failed")


def grace_period_s(pod: Object) -> float:
    """Return the grace period of the pod's deletion, or its terminationGracePeriodSeconds."""
    grace = pod["metadata"].get("deletionGracePeriodSeconds")
    if grace is None:
        grace = pod["spec"].get("terminationGracePeriodSeconds")
    return 30.0 if grace is None else float(grace)


def decide(
    pod: Object, observed: ObservedPod, now_s: float, limits: Limits | None = None
) -> Decision:
    """Return the next step for a pod at the wall time `now_s`."""
    if observed.ending or must_stop(pod, now_s):
        return _stop(pod, observed, list(observed.containers), "Stopping container {}")
    observed = after_restart_of_all(pod, observed)
    if any(old.running for old in observed.before.values()):
        return _stop(pod, observed, list(observed.before.values()), "Stopping container {}")
    if is_complete(pod, observed):
        return _stop(pod, observed, list(observed.containers), "Stopping container {}")
    return _Sync(pod, observed, now_s, limits or Limits()).run()


def must_stop(pod: Object, now_s: float) -> bool:
    deleting = pod["metadata"].get("deletionTimestamp") is not None
    return deleting or is_terminal(pod) or is_past_deadline(pod, now_s)


def _stop(
    pod: Object, observed: ObservedPod, containers: Sequence[Container], message: str
) -> Decision:
    """Stop all regular containers together, and then the sidecars in reverse order."""
    running = [container for container in containers if container.running]
    if not running:
        return Decision((Finished(),))
    order = [c["name"] for c in init_containers(pod) if is_sidecar(c)]
    first = [c for c in running if c.name not in order]
    if not first:
        first = [max(running, key=lambda c: order.index(c.name))]
    grace = grace_period_s(pod)
    if observed.ending is not None:
        grace = min(grace, observed.ending.grace_s)
    kills = [Kill(c.container_id, c.name, grace, message.format(c.name)) for c in first]
    return Decision(tuple(kills))


class _Sync:
    """One pass over a pod that should be running. It collects actions and a wake-up time."""

    def __init__(self, pod: Object, observed: ObservedPod, now_s: float, limits: Limits) -> None:
        self._pod = pod
        self._observed = observed
        self._now_s = now_s
        self._limits = limits
        self._actions: list[Action] = []
        self._waiting: dict[str, float] = {}

    def run(self) -> Decision:
        if self._sync_init_containers():
            for container in app_containers(self._pod):
                self._keep_running(container)
        for container in ephemeral_containers(self._pod):
            if self._observed.latest(container["name"]) is None:
                self._start(container["name"], 0, None)
        times = list(self._waiting.values())
        deadline = deadline_s(self._pod)
        if deadline is not None:
            times.append(deadline)
        return Decision(tuple(self._actions), dict(self._waiting), min(times, default=None))

    def _sync_init_containers(self) -> bool:
        """Sync the init containers in order, and return whether app containers may run."""
        initialized = is_initialized(self._pod, self._observed)
        containers = init_containers(self._pod)
        for at, container in enumerate(containers):
            others = containers[at + 1 :]
            passed = initialized or any(self._observed.latest(c["name"]) for c in others)
            waits = not passed and not _is_done(container, self._observed)
            if waits or is_sidecar(container):
                self._keep_running(container)
            if waits:
                return False
        return True

    def _keep_running(self, container: Object) -> None:
        name = container["name"]
        last, before = self._observed.latest(name), self._observed.before.get(name)
        if last is None and before is not None:
            self._start_over(container, before)
        elif last is None:
            self._start(name, 0, None)
        elif last.running:
            self._check_health(container, last)
        elif should_restart(self._pod, container, last):
            self._restart(name, last)

    def _start_over(self, container: Object, before: Container) -> None:
        """Start a container again after a RestartAllContainers rule has triggered.

        Back-off applies only to the container that triggered the rule.
        """
        if _restarts_all(container, before):
            self._restart(before.name, before)
        else:
            self._start(before.name, before.attempt + 1, None)

    def _restart(self, name: str, last: Container) -> None:
        entry = self._observed.backoffs.get(name)
        at_s = backoff.restart_at_s(entry, last.finished_at_s, self._limits)
        if at_s > self._now_s:
            self._waiting[name] = at_s
            return
        entry = backoff.after_restart(entry, last.finished_at_s, self._now_s, self._limits)
        self._start(name, last.attempt + 1, entry)

    def _start(self, name: str, attempt: int, entry: Backoff | None) -> None:
        failure = self._observed.failures.get(name)
        if failure is not None and failure.retry_at_s > self._now_s:
            self._waiting[name] = failure.retry_at_s
        else:
            self._actions.append(Start(name, attempt, entry))

    def _check_health(self, container: Object, last: Container) -> None:
        health = self._observed.health.get(last.container_id)
        if health is None or health.live:
            return
        kind = "livenessProbe" if health.started else "startupProbe"
        grace = (container.get(kind) or {}).get("terminationGracePeriodSeconds")
        grace = grace_period_s(self._pod) if grace is None else float(grace)
        what = kind.removesuffix("Probe")
        message = f"Container {last.name} failed {what} probe, will be restarted"
        self._actions.append(Kill(last.container_id, last.name, grace, message))
