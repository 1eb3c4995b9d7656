"""Deliberate bugs in the pod lifecycle, for testing the simulation's checks."""

from __future__ import annotations

import dataclasses
from typing import Any

from campaigns.patching import Patch, replace
from cluster.kubelet.pods import pod_status, pod_worker
from cluster.kubelet.pods.intent import KillReason, PodIntent


def _image_of_the_spec(original: Any) -> Any:
    return lambda container, _last, _observed: container["image"]


def _new_images_ignored(original: Any) -> Any:
    def kill_reason(*arguments: Any) -> KillReason | None:
        reason = original(*arguments)
        return None if reason == KillReason.IMAGE_CHANGED else reason

    return kill_reason


def _pending_for_good(original: Any) -> Any:
    def terminal_phase(pod: Any, observed: Any) -> str:
        is_pending = pod_status._active_phase(pod, observed) == "Pending"
        return "Pending" if is_pending else original(pod, observed)

    return terminal_phase


def _probe_kills_forgotten(original: Any) -> Any:
    def is_killed_to_restart(pod: Any, container: Any, reason: Any) -> bool:
        return reason != KillReason.LIVENESS_PROBE and bool(original(pod, container, reason))

    return is_killed_to_restart


def _deadline_forgotten(original: Any) -> Any:
    def with_deadline(self: PodIntent, deadline_s: float) -> PodIntent:
        attempts = {
            key: dataclasses.replace(attempt, kill_deadline_s=deadline_s)
            for key, attempt in self.attempts.items()
        }
        return dataclasses.replace(self, attempts=attempts, deadline_s=deadline_s)

    return with_deadline


PLANTED: dict[str, Patch] = {
    "the status has the spec's image": replace(pod_status, "_image", _image_of_the_spec),
    "a new image restarts nothing": replace(pod_worker, "_kill_reason", _new_images_ignored),
    "a deleted pod stays pending": replace(pod_status, "_terminal_phase", _pending_for_good),
    "a probe's kill is forgotten": replace(
        pod_worker, "is_killed_to_restart", _probe_kills_forgotten
    ),
    "each sidecar has a new grace period": replace(PodIntent, "with_deadline", _deadline_forgotten),
}
