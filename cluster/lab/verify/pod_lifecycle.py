"""Checks a kubelet's decisions and reports against the containers that really ran.

The checks do not read the kubelet's recorded intent, which is what they verify.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence

from cluster.engine.interface.containers import Container
from cluster.machinery.meta import Object

_OVERTIME_S = 2.0
_TOLERANCE_S = 0.1
_TERMINAL = ("Succeeded", "Failed")


class PodLifecycleCheck:
    """Checks one pod after each sync of its kubelet."""

    def __init__(self) -> None:
        self._images: dict[str, str] = {}
        """By container ID: the image in the spec when the container started."""
        self._deadlines_s: dict[str, float] = {}
        """By container ID: when the container must have exited."""
        self._hung: set[str] = set()

    def excuse(self, delay_s: float) -> None:
        """Postpone the deadlines by a time during which the kubelet could not act."""
        self._deadlines_s = {key: at_s + delay_s for key, at_s in self._deadlines_s.items()}

    def check(
        self,
        pod: Object,
        containers: Sequence[Container],
        hung: Collection[str],
        now_s: float,
    ) -> Iterator[str]:
        """Yield violations. `pod` has the new status, and `hung` the IDs that fail their probe."""
        self._hung.update(hung)
        latest = {container.name: container for container in containers}
        for spec in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
            if container := latest.get(spec["name"]):
                if container.running:
                    self._images.setdefault(container.container_id, spec["image"])
                yield from self._check_image(pod, container)
                yield from self._check_restart(pod, spec, container)
                yield from self._check_deadline(pod, container, now_s)
        is_finished = _is_deleted(pod) and not any(each.running for each in containers)
        if is_finished and pod["status"]["phase"] not in _TERMINAL:
            yield f"has finished, but its phase is {pod['status']['phase']}"

    def check_settled(self, pod: Object, containers: Sequence[Container]) -> Iterator[str]:
        """Yield the violations of a pod for which the kubelet plans no further action."""
        specs = (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"])
        desired = {spec["name"]: spec["image"] for spec in specs}
        for each in containers:
            if each.running and (image := self._images[each.container_id]) != desired[each.name]:
                yield f"keeps running {image} in container {each.name}, not {desired[each.name]}"

    def _check_image(self, pod: Object, container: Container) -> Iterator[str]:
        status, image = pod["status"], self._images.get(container.container_id)
        for entry in (*status.get("initContainerStatuses", ()), *status["containerStatuses"]):
            if entry["name"] == container.name and image and entry["image"] != image:
                yield f"reports {entry['image']} for container {container.name}, which runs {image}"

    def _check_restart(self, pod: Object, spec: Object, container: Container) -> Iterator[str]:
        if container.container_id not in self._hung or spec not in pod["spec"]["containers"]:
            return
        policy = spec.get("restartPolicy") or pod["spec"]["restartPolicy"]
        if policy != "Never" and pod["status"]["phase"] == "Succeeded" and not _is_deleted(pod):
            yield f"did not restart container {container.name} after a probe killed it"

    def _check_deadline(self, pod: Object, container: Container, now_s: float) -> Iterator[str]:
        deadline_s = self._deadlines_s.get(container.container_id, math.inf)
        if container.running and _is_deleted(pod):
            deadline_s = min(deadline_s, now_s + pod["metadata"]["deletionGracePeriodSeconds"])
            self._deadlines_s[container.container_id] = deadline_s
        late_s = (now_s if container.running else container.finished_at_s) - deadline_s
        if late_s > _OVERTIME_S + _TOLERANCE_S:
            yield f"ran container {container.name} for {late_s:.1f} s after its deadline"


def _is_deleted(pod: Object) -> bool:
    return bool(pod["metadata"].get("deletionTimestamp"))
