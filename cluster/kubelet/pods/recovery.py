"""Recovers from a pod's reported status the state that its node has lost or never recorded.

Simulated nodes have no disk, older releases recorded no intent, and a power cut can destroy the
records of a real node. This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from cluster.engine.interface.containers import Container
from cluster.kubelet.pods import pod_status, pod_worker
from cluster.kubelet.pods.intent import IMMEDIATELY, KillReason, PodIntent
from cluster.kubelet.pods.pod_worker import Health, ObservedPod
from cluster.machinery import meta
from cluster.machinery.meta import Object


def recover_intent(pod: Object, observed: ObservedPod) -> PodIntent:
    """Add records for the containers that have none, without causing a restart."""
    intent = observed.intent
    for container in observed.containers:
        if (container.name, container.attempt) in intent.attempts:
            continue
        spec = pod_worker.container_spec(pod, container.name)
        status = _status_of(pod, container, observed.runtime)
        image = status.get("image") or spec.get("image", "")
        intent = intent.with_attempt(container.name, container.attempt, image)
        awaits_restart = not container.running and "waiting" in (status.get("state") or {})
        if awaits_restart and not pod_worker.should_restart(pod, spec, container):
            intent = intent.with_kill(container, KillReason.RESTART, IMMEDIATELY)
    if observed.intent.attempts or not intent.attempts:
        return intent
    intent = replace(intent, is_inherited=True)
    return _resume_restart_of_all(pod, replace(observed, intent=intent))


def _resume_restart_of_all(pod: Object, observed: ObservedPod) -> PodIntent:
    """Assign generations by start time, so that a restart in progress does not begin again."""
    trigger = pod_worker.restart_all_trigger(pod, observed)
    if trigger is None:
        return observed.intent
    intent = pod_worker.restart_all(pod, observed, trigger, trigger.finished_at_s)
    for container in observed.containers:
        if container.started_at_s > trigger.finished_at_s:
            image = intent.attempt(container).image
            intent = intent.with_attempt(container.name, container.attempt, image)
    return intent


def reported_health(pod: Object, container: Container, runtime: str) -> Health:
    """Return the probe results that a previous kubelet reported for a running container."""
    status = _status_of(pod, container, runtime)
    return Health(started=bool(status.get("started")), ready=bool(status.get("ready")))


def _status_of(pod: Object, container: Container, runtime: str) -> Object:
    status = pod_status.container_statuses(pod.get("status") or {}).get(container.name, {})
    return status if status.get("containerID") == f"{runtime}://{container.container_id}" else {}


def lost_containers(pod: Object, known: Sequence[Container], now_s: float) -> list[Container]:
    """Return the reported attempts that are newer than any in the runtime, as exited containers.

    These attempts preserve restart counts, and keep a finished container from running twice.
    """
    lost = []
    for reported in reported_containers(pod):
        if not any(c.name == reported.name and c.attempt >= reported.attempt for c in known):
            lost.append(reported.as_lost(now_s))
    return lost


def shows_power_cut(observed: ObservedPod, lost: Sequence[Container]) -> bool:
    """Whether a starting kubelet finds a pod's containers stopped without a recorded exit."""
    latest = {container.name: container for container in observed.containers}.values()
    if any(container.running for container in latest):
        return False
    return bool(lost) or any(container.reason == "ContainerStatusUnknown" for container in latest)


def reported_containers(pod: Object) -> Iterator[Container]:
    """Yield the last two attempts of each container in the pod's status."""
    statuses = pod_status.container_statuses(pod.get("status") or {})
    for container in pod_worker.all_containers(pod):
        status = statuses.get(container["name"], {})
        number = int(status.get("restartCount") or 0)
        state, previous = status.get("state") or {}, status.get("lastState") or {}
        if "waiting" in state:
            state, previous = previous, {}
        if previous.get("terminated") and number:
            yield _container(pod, status, number - 1, previous)
        if state.get("running") or (state.get("terminated") or {}).get("startedAt"):
            yield _container(pod, status, number, state)


def _container(pod: Object, status: Object, attempt: int, state: Object) -> Container:
    running, terminated = state.get("running"), state.get("terminated") or {}
    container_id = terminated.get("containerID") or status.get("containerID") or ""
    started, finished = (running or terminated).get("startedAt"), terminated.get("finishedAt")
    return Container(
        pod_uid=pod["metadata"]["uid"],
        name=status["name"],
        attempt=attempt,
        container_id=container_id.rpartition("://")[2],
        log_path="",
        running=running is not None,
        started_at_s=meta.parse_time(started) if started else 0.0,
        finished_at_s=meta.parse_time(finished) if finished else 0.0,
        exit_code=int(terminated.get("exitCode") or 0),
        reason=terminated.get("reason") or "",
        message=terminated.get("message") or "",
        image_id=status.get("imageID") or "",
    )
