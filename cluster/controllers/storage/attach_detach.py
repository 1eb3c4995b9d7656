"""The attach/detach controller. It keeps a VolumeAttachment for each volume a node's pods need.

This controller decides which volume to attach to which node, and the volume's CSI driver performs
the attachment. A volume is detached once it is no longer in the node's `status.volumesInUse`. It is
force-detached immediately if the node is deleted or out of service. If the node is unresponsive, it
is force-detached after `force_detach_s`, like upstream's maxWaitForUnmountDuration.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.removal import remove_unless_replaced
from cluster.controllers.storage.volume_protection import claims_of
from cluster.machinery import csi_names, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
ATTACHMENTS, DRIVERS = "volumeattachments.storage.k8s.io", "csidrivers.storage.k8s.io"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
_RETRY_S, _UNSEEN_S = 10.0, 10.0
_SHARED = {"ReadWriteMany", "ReadOnlyMany"}


@dataclass(frozen=True)
class Attachable:
    """A volume that must be attached to the node that uses it."""

    volume: str
    driver: str
    handle: str
    shared: bool


class AttachDetach(Controller):
    """The attach/detach controller. Its work queue is keyed by node name."""

    name = "persistentvolume-attach-detach"
    account = "attachdetach-controller"
    workers = 1

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        of = self.informers
        self._pods = of.indexed("pods", "volumes-node", _nodes_of)
        self._pods.add_index("claim", claims_of)
        self._claims, self._volumes = of.of(CLAIMS), of.of(VOLUMES)
        self._nodes, self._drivers = of.of("nodes"), of.of(DRIVERS)
        self._attachments = of.indexed(ATTACHMENTS, "node", lambda a: [a["spec"]["nodeName"]])
        self._attachments.add_index("volume", _volume_of)
        self._force_after_s: float = context.config["force_detach_s"]
        self._unwanted_since: dict[str, float] = {}
        self._waiting: dict[str, set[str]] = {}
        self._made: dict[str, tuple[str, str, float]] = {}

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("pods", lambda pod: _nodes_of(pod) if claims_of(pod) else ()),
            Watch("nodes"),
            Watch(CLAIMS, self._nodes_of_claim),
            Watch(VOLUMES, self._nodes_of_volume),
            Watch(ATTACHMENTS, self._nodes_of_attachment),
            Watch(DRIVERS, lambda _: [meta.name(node) for node in self._nodes.list()]),
        ]

    def _nodes_of_claim(self, claim: Object) -> Iterable[str]:
        users = self._pods.by_index("claim", meta.key(claim))
        return {node for pod in users for node in _nodes_of(pod)}

    def _nodes_of_volume(self, volume: Object) -> Iterable[str]:
        reference = volume["spec"].get("claimRef") or {}
        claim = self._claims.get(f"{reference.get('namespace')}/{reference.get('name')}")
        return self._nodes_of_claim(claim) if claim else ()

    def _nodes_of_attachment(self, attachment: Object) -> Iterable[str]:
        """Yield an attachment's node and the nodes that wait for its volume."""
        return {attachment["spec"]["nodeName"], *self._waiting.pop(_name_of(attachment), ())}

    async def reconcile(self, key: str) -> Result | None:
        node = self._nodes.get(key)
        wanted = {each.volume: each for each in self._wanted(key)}
        attachments = self._attachments.by_index("node", key)
        # Attachments of unknown volumes belong to another controller.
        present = {_name_of(a): a for a in attachments if self._volumes.get(_name_of(a))}
        waits: list[float] = []
        kept: list[Object] = []
        ending: list[Object] = []
        for name, attachment in sorted(present.items()):
            wait_s = math.inf if name in wanted else self._wait_s(node, attachment)
            (kept if wait_s else ending).append(attachment)
            waits.append(wait_s or math.inf)
        if node is not None:
            await self._report(node, kept)
        for attachment in ending:
            await self._detach(attachment)
        for name in sorted(wanted.keys() - present.keys() if node is not None else ()):
            waits.append(await self._attach(key, wanted[name]) or math.inf)
        self._forget(wanted, present)
        soonest_s = min(waits, default=math.inf)
        return Result(soonest_s) if soonest_s < math.inf else None

    def _forget(self, wanted: Iterable[str], present: Mapping[str, Object]) -> None:
        for name in wanted:
            if name in present:
                self._unwanted_since.pop(meta.name(present[name]), None)

    def _wanted(self, node: str) -> Iterable[Attachable]:
        for pod in self._pods.by_index("volumes-node", node):
            if _has_stopped(pod):
                continue
            for key in claims_of(pod):
                found = self._attachable(self._claims.get(key))
                if found is not None:
                    yield found

    def _attachable(self, claim: Object | None) -> Attachable | None:
        volume = self._volumes.get(((claim or {}).get("spec") or {}).get("volumeName") or "")
        if claim is None or volume is None:
            return None
        reference = volume["spec"].get("claimRef") or {}
        return self._of_volume(volume) if reference.get("uid") == claim["metadata"]["uid"] else None

    def _of_volume(self, volume: Object) -> Attachable | None:
        csi = volume["spec"].get("csi")
        if not csi:
            return None
        driver = self._drivers.get(csi["driver"])
        if driver is not None and driver["spec"].get("attachRequired") is False:
            return None
        shared = bool(_SHARED & set(volume["spec"].get("accessModes") or ()))
        return Attachable(meta.name(volume), csi["driver"], csi["volumeHandle"], shared)

    async def _attach(self, node: str, wanted: Attachable) -> float | None:
        """Attach a volume. Return the delay before a retry, or None if none is needed."""
        elsewhere = self._elsewhere(node, wanted)
        if elsewhere and not wanted.shared:
            self._waiting.setdefault(wanted.volume, set()).add(node)
            self._say_taken(node, wanted, elsewhere)
            return _RETRY_S
        name = csi_names.attachment_name(wanted.driver, wanted.handle, node)
        source = {"persistentVolumeName": wanted.volume}
        attachment = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "VolumeAttachment",
            "metadata": {"name": name},
            "spec": {"attacher": wanted.driver, "nodeName": node, "source": source},
        }
        try:
            await self.client.create(ATTACHMENTS, attachment)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
        self._made[name] = wanted.volume, node, self.clock.now() + _UNSEEN_S
        return None

    def _elsewhere(self, node: str, wanted: Attachable) -> set[str]:
        """Return the other nodes to which this volume is attached.

        This includes VolumeAttachments that were just created and are not in the cache yet.
        """
        shown, now_s = self._attachments.by_index("volume", wanted.volume), self.clock.now()
        for name, (_, _, until_s) in list(self._made.items()):
            if self._attachments.get(name) or until_s < now_s:
                del self._made[name]
        made = {there for volume, there, _ in self._made.values() if volume == wanted.volume}
        return ({a["spec"]["nodeName"] for a in shown} | made) - {node}

    def _say_taken(self, node: str, wanted: Attachable, elsewhere: set[str]) -> None:
        message = (
            f'Multi-Attach error for volume "{wanted.volume}" Volume is already exclusively '
            f"attached to {', '.join(sorted(elsewhere))} and can't be attached to another"
        )
        for pod in self._pods.by_index("volumes-node", node):
            mine = (self._attachable(self._claims.get(key)) for key in claims_of(pod))
            if wanted in mine and not _has_stopped(pod):
                subject = {"apiVersion": "v1", "kind": "Pod"} | pod
                self.events.event(subject, "Warning", "FailedAttachVolume", message)

    def _wait_s(self, node: Object | None, attachment: Object) -> float:
        """Return how long to keep an unneeded attachment, or 0 to delete it now."""
        name = meta.name(attachment)
        since_s = self._unwanted_since.setdefault(name, self.clock.now())
        if node is None or self._unique_name(attachment) not in _in_use(node):
            return 0.0
        taints = (node.get("spec") or {}).get("taints") or ()
        if any(taint["key"] == OUT_OF_SERVICE for taint in taints):
            return 0.0
        if meta.condition_is(node, "Ready"):
            return _RETRY_S
        return max(0.0, since_s + self._force_after_s - self.clock.now())

    def _unique_name(self, attachment: Object) -> str:
        volume = self._volumes.get(_name_of(attachment))
        csi = ((volume or {}).get("spec") or {}).get("csi") or {}
        return csi_names.unique_name(str(csi.get("driver")), str(csi.get("volumeHandle")))

    async def _report(self, node: Object, kept: Iterable[Object]) -> None:
        """Update a node's `status.volumesAttached`.

        A volume is removed from it before being detached.
        """
        names = sorted(
            self._unique_name(attachment)
            for attachment in kept
            if (attachment.get("status") or {}).get("attached")
            and not attachment["metadata"].get("deletionTimestamp")
        )
        status = node.get("status") or {}
        old = [entry["name"] for entry in status.get("volumesAttached") or ()]
        if old != names:
            entries = [{"name": name, "devicePath": ""} for name in names]
            patch = {"status": {"volumesAttached": entries or None}}
            await self.client.patch("nodes", meta.name(node), patch, subresource="status")

    async def _detach(self, attachment: Object) -> None:
        """Delete an attachment. The driver's finalizer keeps it until the volume is detached."""
        metadata = attachment["metadata"]
        self._unwanted_since.pop(metadata["name"], None)
        self._made.pop(metadata["name"], None)  # The cache has it, and will report its removal.
        if metadata.get("deletionTimestamp"):
            return
        reason = "no pod on its node needs the volume"
        await remove_unless_replaced(self.client, ATTACHMENTS, attachment, reason)


def _has_stopped(pod: Object) -> bool:
    """Whether a pod has finished, or is being deleted while none of its containers runs."""
    status = pod.get("status") or {}
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    states = (each.get("state") or {} for field in fields for each in status.get(field) or ())
    is_idle = all("terminated" in state or "waiting" in state for state in states)
    return pods.is_terminated(pod) or (pods.is_deleting(pod) and is_idle)


def _nodes_of(pod: Object) -> list[str]:
    node = pods.node_name(pod)
    return [node] if node else []


def _name_of(attachment: Object) -> str:
    return str(attachment["spec"]["source"].get("persistentVolumeName") or "")


def _volume_of(attachment: Object) -> list[str]:
    return [name] if (name := _name_of(attachment)) else []


def _in_use(node: Object) -> set[str]:
    return set((node.get("status") or {}).get("volumesInUse") or ())
