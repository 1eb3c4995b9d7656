"""The base class of runtimes whose containers are managed by containerd, CRI-O or Docker."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from dataclasses import replace
from pathlib import Path

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import Container, RuntimeFailure
from cluster.engine.interface.images import Image, ImageService, PullFailed


class ManagedRuntime:
    """The base class of daemon-backed runtimes.

    `_known` holds the state of each container as the daemon last reported it.
    """

    images: ImageService

    def __init__(self, data_dir: str, seams: Seams, groups: Tree | None) -> None:
        self.version, self.problem = "", ""
        self.reads_cdi = False
        self.hooks: Collection[str] = ()
        self._seams, self._groups = seams, groups
        self._owner = os.path.abspath(data_dir)
        self._known: dict[str, Container] = {}
        self._on_change: Callable[[str], None] = lambda _uid: None
        self._tasks = Tasks(seams.clock)

    def containers(self, pod_uid: str) -> list[Container]:
        found = [c for c in self._known.values() if c.pod_uid == pod_uid]
        return sorted(found, key=lambda c: (c.attempt, c.started_at_s))

    def annotate(self, container_id: str, message: str) -> None:
        self._known[container_id] = replace(self._known[container_id], message=message)

    def _learn(self, old: Container | None, new: Container) -> Container:
        """Store a container's state, keeping its termination message, and report any change."""
        if old is not None and old.message and not new.message:
            new = replace(new, message=old.message)
        self._known[new.container_id] = new
        if new != old:
            self._on_change(new.pod_uid)
        return new

    def _lost(self, container: Container) -> Container:
        return container.as_lost(self._seams.clock.wall())

    async def _image(self, reference: str) -> Image:
        """Look up a container's image, which the kubelet has already pulled."""
        try:
            found = await self.images.find(reference)
        except PullFailed as error:
            raise RuntimeFailure("CreateContainerError", str(error)) from error
        if found is None:
            raise RuntimeFailure("CreateContainerError", f"image {reference} is not present")
        return found


def unless_sandboxed(pid: int, container_id: str) -> int:
    """Return `pid` if it is the container's own process, or 0 if it belongs to a sandbox.

    gVisor and Kata report the process that runs their kernel instead of the container's process.
    Raises ProcessLookupError if the process has exited.
    """
    try:
        cgroups, command = (Path(f"/proc/{pid}/{n}").read_bytes() for n in ("cgroup", "cmdline"))
    except FileNotFoundError:
        raise ProcessLookupError("the container is not running") from None
    return pid if container_id.encode() in cgroups and not command.startswith(b"runsc") else 0
