"""Reconstructs the lifecycle of a pod that predates this process from its status. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from actors.backoff import exponential_s
from cluster.kubelet.containers.backoff import Backoff, Limits
from cluster.kubelet.pods import pod_worker
from cluster.kubelet.runtimes.base import Container
from cluster.kubelet.simulated.lifecycle import RUNTIME, PodLifecycle
from cluster.machinery import meta
from cluster.machinery.meta import Object


def adopted(pod: Object, now_s: float) -> PodLifecycle:
    """Continue from a pod's status. Exit times are drawn again, with the same results."""
    status = pod.get("status") or {}
    started = status.get("startTime")
    began_s = meta.parse_time(started) if started else now_s
    containers = tuple(_containers(pod))
    backoffs = {c.name: _backoff(c) for c in containers if c.attempt}
    return PodLifecycle(began_s, status.get("podIP") or "", containers, backoffs=backoffs)


def _backoff(container: Container) -> Backoff:
    """Estimate the back-off, assuming that all earlier restarts were consecutive."""
    limits = Limits()
    delay_s = exponential_s(container.attempt, limits.initial_s, limits.max_s)
    return Backoff(delay_s, container.started_at_s)


def is_told(pod: Object, status: Object) -> bool:
    """Whether the API already has this status, ignoring other components' conditions."""
    known = pod.get("status") or {}
    plain = all(_plain(known.get(k)) == _plain(v) for k, v in status.items() if k != "conditions")
    told = {condition["type"]: condition for condition in known.get("conditions") or ()}
    return plain and all(
        _plain(told.get(condition["type"])) == _plain(condition)
        for condition in status.get("conditions") or ()
    )


def is_all_seen(pod: Object, written: Object, status: Object) -> bool:
    """Whether `written` differs from `pod` only by our `status`.

    The result of our write also contains any concurrent write, which no later event reports.
    """
    return _of_others(pod, status) == _of_others(written, status)


def _of_others(pod: Object, status: Object) -> Object:
    """Return the fields that others write. A spec change shows in the generation."""
    ours = {condition["type"] for condition in status.get("conditions") or ()}
    known = (pod.get("status") or {}).get("conditions") or ()
    passing = ("resourceVersion", "managedFields")
    metadata = {key: v for key, v in pod["metadata"].items() if key not in passing}
    return {"metadata": metadata, "conditions": [c for c in known if c["type"] not in ours]}


def _plain(value: Any) -> Any:
    """Remove the null and empty values that the API omits."""
    if isinstance(value, dict):
        return {key: _plain(v) for key, v in value.items() if v not in (None, {}, "", [])}
    return [_plain(v) for v in value] if isinstance(value, list) else value


def _containers(pod: Object) -> Iterator[Container]:
    status = pod.get("status") or {}
    told = {
        entry["name"]: entry
        for part in ("initContainerStatuses", "containerStatuses")
        for entry in status.get(part) or ()
    }
    for container in pod_worker.all_containers(pod):
        entry = told.get(container["name"])
        if entry is not None:
            yield from _attempts(pod, entry)


def _attempts(pod: Object, entry: Object) -> Iterator[Container]:
    """Yield a container's last two attempts, as far as its status has their times."""
    number = int(entry.get("restartCount") or 0)
    state, last = entry.get("state") or {}, entry.get("lastState") or {}
    if "waiting" in state:
        state, last = last, {}
    if last.get("terminated") and number:
        yield _container(pod, entry["name"], number - 1, last)
    if state.get("running") or state.get("terminated"):
        own_id = str(entry.get("containerID") or "").removeprefix(f"{RUNTIME}://")
        yield _container(pod, entry["name"], number, state, own_id)


def _container(pod: Object, name: str, attempt: int, state: Object, own_id: str = "") -> Container:
    running, ended = state.get("running"), state.get("terminated") or {}
    own_id = own_id or str(ended.get("containerID") or "").removeprefix(f"{RUNTIME}://")
    started = (running or ended).get("startedAt")
    finished = ended.get("finishedAt")
    return Container(
        pod_uid=pod["metadata"]["uid"],
        name=name,
        attempt=attempt,
        container_id=own_id,
        log_path="",
        running=running is not None,
        started_at_s=meta.parse_time(started) if started else 0.0,
        finished_at_s=meta.parse_time(finished) if finished else 0.0,
        exit_code=int(ended.get("exitCode") or 0),
        reason=str(ended.get("reason") or ""),
    )
