"""Creates, binds and deletes snapshots of CSI volumes.

This combines upstream's snapshot-controller and csi-snapshotter. The snapshot CRDs are installed
once a driver supports snapshots.
"""

from __future__ import annotations

import asyncio
import copy
import logging
from collections.abc import Sequence

from cluster.client import ClientError
from cluster.controllers import finalizers
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.removal import remove
from cluster.controllers.storage import csi_drivers, csi_sources, snapshot_contents, snapshots
from cluster.controllers.storage.csi_drivers import CsiDrivers, InvalidParameters
from cluster.controllers.storage.snapshots import CLASSES, CONTENTS, SNAPSHOTS
from cluster.controllers.storage.volume_expander import CLAIMS, VOLUMES, is_bound
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)


BOUND = "snapshot.storage.kubernetes.io/volumesnapshot-bound-protection"
CONTENT_BOUND = "snapshot.storage.kubernetes.io/volumesnapshotcontent-bound-protection"
DEFAULT = "snapshot.storage.kubernetes.io/is-default-class"
SOURCE = "snapshot.storage.kubernetes.io/pvc-as-source-protection"
_RETRY_S, _POLL_S = 2.0, 5.0


class Problem(Exception):
    """An error that is reported in the snapshot's status and retried."""


class CsiSnapshotter(Controller):
    """The snapshot controller.

    Its queue holds VolumeSnapshot keys, "content:NAME" for contents, and "claim:KEY" for sources.
    """

    name = "csi-snapshotter"
    account = "csi-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._drivers = CsiDrivers(context.config["csi_folder"])
        self._claims = self.informers.indexed(
            CLAIMS, csi_sources.INDEX, csi_sources.pending_sources
        )

    def watches(self) -> Sequence[Watch]:
        """Return no watches, because the CRDs may not exist yet. See `background`."""
        return []

    async def background(self) -> None:
        while not await self._served():
            await self.clock.sleep(_POLL_S)
        self.informers.of(SNAPSHOTS).add_index("source", _source_keys)
        watches = [
            Watch(SNAPSHOTS, _of_snapshot),
            Watch(CONTENTS, _of_content),
            Watch(CLAIMS, _of_claim),
        ]
        # No key may be queued earlier, or a content would seem to be missing.
        await asyncio.gather(*(self.informers.of(each.resource).synced() for each in watches))
        for watch in watches:
            watch.feed(self.informers, self.queue)

    async def _served(self) -> bool:
        try:
            return await self._is_wanted() and await snapshots.install(self.client)
        except (ApiError, ClientError) as error:
            log.warning("failed to install the snapshot CRDs, will retry: %s", error)
            return False

    async def _is_wanted(self) -> bool:
        names = await self._drivers.names()
        if not names:
            return False
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError

        able = csi_pb2.ControllerServiceCapability.RPC.CREATE_DELETE_SNAPSHOT
        for name in names:
            driver = await self._drivers.get(name)
            try:
                if driver is not None and await driver.controller_can(able):
                    return True
            except CsiError as error:
                log.warning("driver %s: %s", name, error)
        return False

    async def reconcile(self, key: str) -> Result | None:
        if key.startswith("content:"):
            content = self.informers.of(CONTENTS).get(key.removeprefix("content:"))
            return None if content is None else await self._settle_content(content)
        if key.startswith("claim:"):
            claim = self._claims.get(key.removeprefix("claim:"))
            if claim is not None and not self.informers.of(SNAPSHOTS).by_index("source", key):
                await finalizers.remove(self.client, CLAIMS, claim, SOURCE)
            return None
        snapshot = self.informers.of(SNAPSHOTS).get(key)
        if snapshot is None:
            return None
        if snapshot["metadata"].get("deletionTimestamp"):
            return await self._end(snapshot)
        if BOUND not in meta.finalizers(snapshot):
            await finalizers.add(self.client, SNAPSHOTS, snapshot, BOUND)
            return None
        try:
            await self._settle(snapshot)
        except (Problem, InvalidParameters) as problem:
            await self._say(SNAPSHOTS, snapshot, str(problem))
            return Result(_RETRY_S)
        return None

    async def _settle(self, snapshot: Object) -> None:
        given = snapshot["spec"]["source"].get("volumeSnapshotContentName")
        name = given or f"snapcontent-{snapshot['metadata']['uid']}"
        content = self.informers.of(CONTENTS).get(name)
        if content is None:
            # Another snapshot would silently have newer data than the lost one.
            if given or (snapshot.get("status") or {}).get("boundVolumeSnapshotContentName"):
                raise Problem(f"VolumeSnapshotContent {name} does not exist")
            await self._make_content(name, snapshot)
            return
        reference = content["spec"]["volumeSnapshotRef"]
        metadata = snapshot["metadata"]
        if (reference["namespace"], reference["name"]) != (metadata["namespace"], metadata["name"]):
            raise Problem(f"VolumeSnapshotContent {name} belongs to another snapshot")
        if given and "snapshotHandle" not in content["spec"]["source"]:
            raise Problem(f"VolumeSnapshotContent {name} needs a snapshotHandle to be imported")
        if not reference.get("uid"):
            new = copy.deepcopy(content)
            new["spec"]["volumeSnapshotRef"]["uid"] = metadata["uid"]
            if class_name := snapshot["spec"].get("volumeSnapshotClassName"):
                new["spec"]["volumeSnapshotClassName"] = class_name
            await self.client.update(CONTENTS, new)
        elif reference["uid"] != metadata["uid"]:
            raise Problem(
                f"VolumeSnapshotContent {name} belongs to an earlier snapshot of this name"
            )
        await self._tell(snapshot, content)

    async def _tell(self, snapshot: Object, content: Object) -> None:
        told = content.get("status") or {}
        status: Object = {
            "boundVolumeSnapshotContentName": meta.name(content),
            "readyToUse": bool(told.get("readyToUse")),
        }
        if "creationTime" in told:
            status["creationTime"] = meta.format_time(told["creationTime"] / 10**9)
        if "restoreSize" in told:
            status["restoreSize"] = csi_drivers.size_of(told["restoreSize"])
        if "error" in told:
            status["error"] = told["error"]
        if status != snapshot.get("status"):
            new = {**snapshot, "status": status}
            await self.client.update(SNAPSHOTS, new, subresource="status")

    async def _make_content(self, name: str, snapshot: Object) -> None:
        claim, volume = await self._source(snapshot)
        driver = volume["spec"]["csi"]["driver"]
        given = await self._class(snapshot["spec"].get("volumeSnapshotClassName") or "", driver)
        if not snapshot["spec"].get("volumeSnapshotClassName"):
            defaulted = snapshot["spec"] | {"volumeSnapshotClassName": meta.name(given)}
            await self.client.update(SNAPSHOTS, snapshot | {"spec": defaulted})
            return
        await finalizers.add(self.client, CLAIMS, claim, SOURCE)
        metadata = snapshot["metadata"]
        reference = {
            "apiVersion": snapshot["apiVersion"],
            "kind": "VolumeSnapshot",
            **{key: metadata[key] for key in ("namespace", "name", "uid")},
        }
        spec = {
            "deletionPolicy": given["deletionPolicy"],
            "driver": driver,
            "source": {"volumeHandle": volume["spec"]["csi"]["volumeHandle"]},
            "sourceVolumeMode": volume["spec"].get("volumeMode") or "Filesystem",
            "volumeSnapshotClassName": meta.name(given),
            "volumeSnapshotRef": reference,
        }
        content: Object = {
            "apiVersion": CONTENTS.api_version,
            "kind": "VolumeSnapshotContent",
            "metadata": {"name": name, "finalizers": [CONTENT_BOUND]},
            "spec": spec,
        }
        marks = csi_drivers.marks_of_snapshot(content)
        secret = csi_drivers.secret_ref(given.get("parameters") or {}, "snapshotter", marks)
        if secret is not None:  # The class may be gone when the snapshot is deleted.
            notes = csi_drivers.note_secret(secret, snapshot_contents.DELETE_SECRET)
            content["metadata"]["annotations"] = notes
        try:
            await self.client.create(CONTENTS, content)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise

    async def _source(self, snapshot: Object) -> tuple[Object, Object]:
        """Return the claim and the volume of which a snapshot is to be taken."""
        name = snapshot["spec"]["source"]["persistentVolumeClaimName"]
        namespace = meta.namespace(snapshot)
        claim = await self.client.find(CLAIMS, name, namespace)
        if claim is None or (claim.get("status") or {}).get("phase") != "Bound":
            raise Problem(f"claim {name} is not bound")
        volume = await self.client.find(VOLUMES, claim["spec"]["volumeName"])
        if volume is None or "csi" not in volume["spec"]:
            raise Problem(f"the volume of claim {name} is not a CSI volume")
        if not is_bound(claim, volume):
            raise Problem(f"claim {name} is not bound to {meta.name(volume)}")
        if claim["metadata"].get("deletionTimestamp") and SOURCE not in meta.finalizers(claim):
            raise Problem(f"claim {name} is being deleted")
        return claim, volume

    async def _class(self, name: str, driver: str) -> Object:
        """Return the named VolumeSnapshotClass, or the driver's default class."""
        if name:
            found = await self.client.find(CLASSES, name)
            if found is None or found["driver"] != driver:
                raise Problem(
                    f"VolumeSnapshotClass {name} does not exist, or belongs to another driver"
                )
            return found
        listed = (await self.client.list(CLASSES))["items"]
        chosen: list[Object] = [
            each
            for each in listed
            if each["driver"] == driver
            and (each["metadata"].get("annotations") or {}).get(DEFAULT) == "true"
        ]
        if len(chosen) != 1:
            raise Problem(f"driver {driver} has {len(chosen)} default VolumeSnapshotClasses")
        return chosen[0]

    async def _end(self, snapshot: Object) -> Result | None:
        """Finalize a deleted VolumeSnapshot, first deleting its content if the policy is Delete."""
        if BOUND not in meta.finalizers(snapshot):
            return None
        name = (snapshot.get("status") or {}).get("boundVolumeSnapshotContentName")
        name = name or f"snapcontent-{snapshot['metadata']['uid']}"
        content = await self.client.find(CONTENTS, name)
        if content is not None and not csi_sources.is_bound(content, snapshot):
            content = None
        if content is not None and (claims := self._restoring(snapshot)):
            text = f"claim {meta.name(claims[0])} is still being restored from the snapshot"
            self.events.event(snapshot, "Warning", "SnapshotDeletePending", text)
            return Result(_RETRY_S)
        if content is not None and content["spec"]["deletionPolicy"] == "Delete":
            if not content["metadata"].get("deletionTimestamp"):
                await remove(self.client, CONTENTS, content, "its VolumeSnapshot is being deleted")
            return Result(_RETRY_S)
        await finalizers.remove(self.client, SNAPSHOTS, snapshot, BOUND)
        return None

    def _restoring(self, snapshot: Object) -> list[Object]:
        return [*self._claims.by_index(csi_sources.INDEX, f"VolumeSnapshot:{meta.key(snapshot)}")]

    async def _settle_content(self, content: Object) -> Result | None:
        from cluster.csi.driver import CsiError

        spec, deleting = content["spec"], bool(content["metadata"].get("deletionTimestamp"))
        if deleting and CONTENT_BOUND not in meta.finalizers(content):
            return None
        if deleting and await self._is_in_use(content):
            return Result(_POLL_S)
        if not deleting and spec["volumeSnapshotRef"].get("uid"):
            content = await finalizers.add(self.client, CONTENTS, content, CONTENT_BOUND)
        if not deleting and (content.get("status") or {}).get("readyToUse"):
            return None
        driver = await self._drivers.get(spec["driver"])
        if driver is None:
            return Result(_RETRY_S)
        try:
            if not deleting:
                new = content | {
                    "status": await snapshot_contents.observe(self.client, driver, content)
                }
                await self.client.update(CONTENTS, new, subresource="status")
                return None if new["status"]["readyToUse"] else Result(_RETRY_S)
            if spec["deletionPolicy"] == "Delete":
                await snapshot_contents.delete(self.client, driver, content)
        except (CsiError, InvalidParameters) as error:
            await self._say(CONTENTS, content, str(error))
            return Result(_RETRY_S)
        await finalizers.remove(self.client, CONTENTS, content, CONTENT_BOUND)
        return None

    async def _is_in_use(self, content: Object) -> bool:
        """Whether a content's VolumeSnapshot still exists, and cannot be finalized yet."""
        reference = content["spec"]["volumeSnapshotRef"]
        snapshot = await self.client.find(SNAPSHOTS, reference["name"], reference["namespace"])
        if snapshot is None or not csi_sources.is_bound(content, snapshot):
            return False
        return not snapshot["metadata"].get("deletionTimestamp") or bool(self._restoring(snapshot))

    async def _say(self, kind: Resource, obj: Object, message: str) -> None:
        status = obj.get("status") or {}
        if (status.get("error") or {}).get("message") != message:
            told = {"message": message, "time": meta.format_time(self.clock.wall())}
            new = {**obj, "status": {**status, "error": told, "readyToUse": False}}
            await self.client.update(kind, new, subresource="status")


def _of_snapshot(snapshot: Object) -> list[str]:
    return [meta.key(snapshot), *_source_keys(snapshot)]


def _source_keys(snapshot: Object) -> list[str]:
    """Return the key of the claim that an unfinished snapshot needs."""
    name = snapshot["spec"]["source"].get("persistentVolumeClaimName")
    is_ready = (snapshot.get("status") or {}).get("readyToUse")
    return [f"claim:{meta.namespace(snapshot)}/{name}"] if name and not is_ready else []


def _of_claim(claim: Object) -> list[str]:
    return [f"claim:{meta.key(claim)}"] if SOURCE in meta.finalizers(claim) else []


def _of_content(content: Object) -> list[str]:
    reference = content["spec"]["volumeSnapshotRef"]
    return [f"content:{meta.name(content)}", f"{reference['namespace']}/{reference['name']}"]
