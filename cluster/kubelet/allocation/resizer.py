"""Executes a pod's in-place resize: allocates resources, updates cgroups and saves the state."""

from __future__ import annotations

import os
from collections.abc import Callable
from dataclasses import replace

from actors import state_files
from cluster.engine import records
from cluster.engine.interface.containers import Container, Resizable, Resources, Runtime
from cluster.kubelet.allocation import resizing
from cluster.kubelet.allocation.resizing import AllocatedResources
from cluster.kubelet.cgroups.pods import PodGroups
from cluster.machinery.meta import Object

Refusal = Callable[[Object], tuple[str, str] | None]
"""Returns (reason, message) if the node cannot give a pod the resources that it requests."""
Tell = Callable[[str, str], None]
"""Records a resize event with a reason and an error, which may be ""."""

_FILE = "allotment.json"


class Resizer:
    """Resizes one pod. `allocated` is None until its first container is started."""

    def __init__(
        self,
        uid: str,
        data_dir: str,
        runtime: Runtime,
        groups: PodGroups | None,
        refusal: Refusal,
        resources_of: Callable[[Object, Object], Resources],
        tell: Tell,
    ) -> None:
        self._uid, self._runtime, self._groups = uid, runtime, groups
        self._refusal, self._resources_of, self._tell = refusal, resources_of, tell
        self._folder = os.path.join(data_dir, "pods", uid)
        record = records.read_json(self._folder, _FILE)
        self.allocated = AllocatedResources.of_record(record) if record else None

    def first(self, pod: Object) -> None:
        """Allocate the initial requests of a newly admitted pod."""
        if self.allocated is None:
            wanted = resizing.asked(pod)
            self._keep(AllocatedResources(wanted, wanted))

    def started(self, name: str) -> None:
        """Record that a container has started with its allocated resources."""
        if self.allocated is not None and name in self.allocated.unenforced():
            self._keep(self.allocated.enforced(name))

    def is_requested(self, pod: Object) -> bool:
        """Whether the pod's requested resources differ from its allocated resources."""
        return self.allocated is not None and resizing.is_asked(pod, self.allocated)

    def allot(self, pod: Object, refusal: tuple[str, str] | None = None) -> bool:
        """Allocate the pod's requested resources, unless they do not fit or `refusal` is given.

        Return whether the allocation, or the reason for deferring it, has changed.
        """
        if self.allocated is None:
            return False
        refusal = (self._refusal(pod) or refusal) if self.is_requested(pod) else None
        old, new = self.allocated, resizing.give(pod, self.allocated, refusal)
        if new == old:
            return False
        self._keep(new)
        if new.pending is not None and new.pending != old.pending:
            self._tell(f"Resize{new.pending[0]}", new.pending[1])
        elif new.given != old.given:
            self._tell("ResizeStarted", "")
        return True

    async def enforce(self, pod: Object) -> list[Container]:
        """Apply the allocation to the cgroups, and return the containers that must restart."""
        if self.allocated is None or not self.allocated.unenforced():
            return []
        again: list[Container] = []
        running = {c.name: c for c in self._runtime.containers(self._uid) if c.running}
        specs = {c["name"]: c for c in resizing.containers(pod)}
        try:
            self._loosen(pod)
            for name in self.allocated.unenforced():
                if name == resizing.WHOLE:
                    continue
                given, actual = self.allocated.given[name], self.allocated.actual.get(name, {})
                if name in running and resizing.must_restart(specs[name], given, actual):
                    again.append(running[name])
                    continue
                await self._change(pod, specs[name], running.get(name))
            if not again:
                self._set_up(pod)
        except OSError as error:
            self._failed(error.strerror or str(error))
        return again

    def _loosen(self, pod: Object) -> None:
        """Temporarily remove the limits of the pod's cgroup, so that its containers can be
        resized.

        This is needed because a container's limits may never exceed those of its pod.
        """
        if self._groups is not None:
            self._groups.refuse_less_than_used(pod)
            self._groups.loosen(self._uid)

    def _set_up(self, pod: Object) -> None:
        assert self.allocated is not None
        if self._groups is not None:
            self._groups.set_up(pod)
        if resizing.WHOLE in self.allocated.unenforced():
            self._keep(self.allocated.enforced(resizing.WHOLE))

    def _failed(self, error: str) -> None:
        assert self.allocated is not None
        if error != self.allocated.error:
            self._keep(replace(self.allocated, error=error))
            self._tell("ResizeError", error)

    async def _change(self, pod: Object, spec: Object, running: Container | None) -> None:
        assert self.allocated is not None
        if running is not None and isinstance(self._runtime, Resizable):
            wanted = self._resources_of(pod, spec)
            await self._runtime.resize(running.container_id, wanted)
        self._keep(self.allocated.enforced(spec["name"]))

    def _keep(self, allocated: AllocatedResources) -> None:
        if self.allocated is None or allocated.record() != self.allocated.record():
            os.makedirs(self._folder, exist_ok=True)
            state_files.write_disposable_json(os.path.join(self._folder, _FILE), allocated.record())
        old, self.allocated = self.allocated, allocated
        if old is not None and old.unenforced() and not allocated.unenforced():
            self._tell("ResizeCompleted", "")
