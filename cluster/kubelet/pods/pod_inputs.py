"""Provides a pod's containers with referenced objects, volumes and mounts."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Mapping

from cluster.engine.interface.containers import Mount
from cluster.kubelet.containers.termination import TerminationMessages
from cluster.kubelet.images.manager import pull_secrets
from cluster.kubelet.node import Node
from cluster.kubelet.pods.tokens import TOKENS
from cluster.kubelet.volumes import payload, uses
from cluster.kubelet.volumes.manager import NotMounted
from cluster.kubelet.volumes.plugin import AttachLimitExceeded, retry_after_s
from cluster.machinery.meta import Object

Objects = dict[tuple[str, str], Object | None]


class PodInputs:
    """Fetches the objects and mounts the volumes that one pod needs.

    `pod` returns the pod's current state. `warn(reason, text)` reports why a volume is missing.
    `end(reason, text, grace_s)` fails the pod if a volume can never be provided on this node.
    """

    def __init__(
        self,
        node: Node,
        pod: Callable[[], Object],
        messages: TerminationMessages,
        warn: Callable[[str, str], None],
        end: Callable[[str, str, float], None],
    ) -> None:
        self._node, self._pod, self._messages, self._warn = node, pod, messages, warn
        self._end = end
        self.volume_tries = 0
        """The number of failed attempts since the volumes were last mounted."""

    async def fetch(self, references: Iterable[tuple[str, str]]) -> Objects:
        """Get ConfigMaps, Secrets and tokens by (kind, name). Missing ones map to None."""
        namespace = self._pod()["metadata"]["namespace"]
        wanted = sorted(set(references))
        found = await asyncio.gather(*(self._find(kind, namespace, name) for kind, name in wanted))
        return dict(zip(wanted, found, strict=True))

    async def _find(self, kind: str, namespace: str, name: str) -> Object | None:
        if kind == TOKENS:
            return await self._node.tokens.get(self._pod(), name)
        return await self._node.references.get(kind, namespace, name)

    async def set_up_volumes(self, pod: Object) -> bool:
        """Mount the pod's volumes, and return whether all are mounted."""
        pod = uses.without_unused_volumes(pod)
        volumes = pod["spec"]["volumes"]
        wanted = {ref for volume in volumes for ref in payload.references(volume)}
        if any(volume.get("image") is not None for volume in volumes):
            wanted |= {("secrets", name) for name in pull_secrets(pod)}
        try:
            objects = await self.fetch(wanted)
            with self._node.operations.volumes.timed("volume_mount"):
                await self._node.volumes.set_up(pod, objects)
        except NotMounted as error:
            if isinstance(error.__cause__, AttachLimitExceeded):
                text = f"Node has reached its volume attachment limit, rejecting pod. {error}"
                self._end("VolumeAttachmentLimitExceeded", text, 0.0)
            else:
                self._warn("FailedMount", str(error))
            return False
        self.volume_tries = 0
        return True

    async def refresh_volumes(self, pod: Object) -> None:
        """Update the contents of the volumes once the pod has been set up."""
        uid = pod["metadata"]["uid"]
        if self._node.sandboxes.address(uid) and self._node.runtime.containers(uid):
            await self.set_up_volumes(pod)

    def waited_in_vain(self) -> float:
        """Count a failed attempt to mount the volumes, and return the delay before the next."""
        self.volume_tries += 1
        return retry_after_s(self.volume_tries)

    def mounts(
        self, pod: Object, container: Object, env: Mapping[str, str], attempt: int
    ) -> list[Mount]:
        message = self._messages.file(container["name"], attempt)
        os.makedirs(os.path.dirname(message), exist_ok=True)
        with open(message, "w", encoding="utf-8"):
            os.chmod(message, 0o666)
        target = container.get("terminationMessagePath") or "/dev/termination-log"
        mounts = self._node.volumes.mounts(pod, container, env)
        taken = {mount.target for mount in mounts}
        read_only = bool((container.get("securityContext") or {}).get("readOnlyRootFilesystem"))
        network_files = self._node.sandboxes.mounts(pod, read_only_root=read_only)
        own = [*network_files, Mount(message, target, relabel=True)]
        return [*(mount for mount in own if mount.target not in taken), *mounts]
