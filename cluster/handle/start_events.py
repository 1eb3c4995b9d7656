"""Reads from a starting pod's events what its status does not show. This module does no I/O."""

from __future__ import annotations

import math
from collections.abc import Sequence

from cluster.handle import diagnostics
from cluster.machinery import meta
from cluster.machinery.declared_features import VOLUME_PREFIX
from cluster.machinery.meta import Object

_MOUNT_ATTEMPTS = _PULL_ATTEMPTS = 3
PULL_SILENCE_S = 3600.0
"""A pull without an event for this long is over, because its last event can be lost."""
_LOCAL_SOURCES = ("configMap", "hostPath", "image", "secret")


def since_pull_s(pod: Object, events: Sequence[Object], now_s: float) -> float:
    """Return the time since the pod's last image pull: 0 during a pull, and infinite without one.

    A pull that has not finished is making progress, because the node fails a pull that stalls.
    """
    has_restarted = any(each.get("restartCount") for each in diagnostics.container_statuses(pod))
    if has_restarted:
        return math.inf  # A crash loop can pull its image forever.
    pulling: set[str] = set()
    elapsed_s = math.inf
    for event in sorted(events, key=lambda each: int(each["metadata"]["resourceVersion"])):
        subject = event["involvedObject"].get("fieldPath", "")
        reason = event.get("reason")
        if reason in ("Pulling", "PullProgress") and _is_current(event, now_s):
            pulling.add(subject)
        elif subject in pulling:
            pulling.remove(subject)
            if reason == "Pulled":
                elapsed_s = max(0.0, now_s - meta.parse_time(event["lastTimestamp"]))
    return 0.0 if pulling and pod["status"].get("phase") == "Pending" else elapsed_s


def _is_current(event: Object, now_s: float) -> bool:
    age_s = now_s - meta.parse_time(event["lastTimestamp"])
    return age_s < PULL_SILENCE_S and int(event.get("count", 1)) <= _PULL_ATTEMPTS


def checked_volumes(pod: Object) -> list[str]:
    """Return the volumes of `mounts` that wait for no provisioner, so a failure is permanent."""
    return [
        volume["name"]
        for volume in pod["spec"].get("volumes") or ()
        if volume["name"].startswith(VOLUME_PREFIX)
        and any(volume.get(source) for source in _LOCAL_SOURCES)
    ]


def mount_failure(pod: Object, events: Sequence[Object]) -> str:
    """Return why one of the `checked_volumes` has failed to mount several times, or ""."""
    for event in events:
        is_repeated = event.get("count", 1) >= _MOUNT_ATTEMPTS
        is_checked = any(f'"{name}"' in event.get("message", "") for name in checked_volumes(pod))
        if event.get("reason") == "FailedMount" and is_repeated and is_checked:
            return str(event["message"])
    return ""
