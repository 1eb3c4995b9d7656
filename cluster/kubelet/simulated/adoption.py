"""Reconstructs the lifecycle of a pod that was started before this process.

The lifecycle is derived from the pod's status. This module performs no I/O.
"""

from __future__ import annotations

from typing import Any

from actors.backoff import exponential_s
from cluster.engine.interface.containers import Container
from cluster.kubelet.containers.backoff import Backoff, Limits
from cluster.kubelet.pods import recovery
from cluster.kubelet.pods.pod_worker import ObservedPod
from cluster.kubelet.simulated.lifecycle import RUNTIME, PodLifecycle
from cluster.machinery import meta
from cluster.machinery.meta import Object


def adopted(pod: Object, now_s: float) -> PodLifecycle:
    """Rebuild a pod's lifecycle from its reported status.

    Exit times need not be restored, because they are computed deterministically.
    """
    status = pod.get("status") or {}
    started = status.get("startTime")
    began_s = meta.parse_time(started) if started else now_s
    containers = tuple(recovery.reported_containers(pod))
    intent = recovery.recover_intent(pod, ObservedPod(containers, runtime=RUNTIME))
    if deletion := pod["metadata"].get("deletionTimestamp"):
        intent = intent.with_deadline(meta.parse_time(deletion))
    backoffs = {c.name: _backoff(c) for c in containers if c.attempt}
    return PodLifecycle(began_s, status.get("podIP") or "", containers, intent, backoffs=backoffs)


def _backoff(container: Container) -> Backoff:
    """Estimate a container's restart back-off, assuming that all its failures were consecutive."""
    limits = Limits()
    delay_s = exponential_s(container.attempt, limits.initial_s, limits.max_s)
    return Backoff(delay_s, container.started_at_s)


def is_told(pod: Object, status: Object) -> bool:
    """Whether the pod already has this status, ignoring conditions set by other components."""
    known = pod.get("status") or {}
    plain = all(_plain(known.get(k)) == _plain(v) for k, v in status.items() if k != "conditions")
    told = {condition["type"]: condition for condition in known.get("conditions") or ()}
    return plain and all(
        _plain(told.get(condition["type"])) == _plain(condition)
        for condition in status.get("conditions") or ()
    )


def is_all_seen(pod: Object, written: Object, status: Object) -> bool:
    """Whether our status update is the only difference between `pod` and `written`.

    `written` is the API server's response to the update. It may include concurrent changes by other
    clients, and no later watch event would report those changes.
    """
    return _of_others(pod, status) == _of_others(written, status)


def _of_others(pod: Object, status: Object) -> Object:
    """Return the pod's metadata and the conditions that clients other than the kubelet have set.

    The spec is omitted, because any change to it also changes `metadata.generation`.
    """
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
