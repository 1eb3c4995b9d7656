"""Takes, imports and deletes a CSI driver's snapshots, like upstream's csi-snapshotter.

The functions raise CsiError or InvalidParameters.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from cluster.client import Client
from cluster.controllers.storage import csi_drivers
from cluster.controllers.storage.csi_drivers import InvalidParameters
from cluster.controllers.storage.snapshots import CLASSES
from cluster.machinery.meta import Object

if TYPE_CHECKING:
    from cluster.csi.driver import Driver

DELETE_SECRET = (
    "snapshot.storage.kubernetes.io/deletion-secret-name",
    "snapshot.storage.kubernetes.io/deletion-secret-namespace",
)


async def observe(client: Client, driver: Driver, content: Object) -> Object:
    """Return the status of a VolumeSnapshotContent, after taking its snapshot if necessary."""
    is_imported = "snapshotHandle" in content["spec"]["source"]
    snapshot = await (_look_up if is_imported else _take)(client, driver, content)
    created_ns = snapshot.creation_time.ToNanoseconds()
    created_ns = created_ns or (content.get("status") or {}).get("creationTime")
    return {
        "snapshotHandle": snapshot.snapshot_id,
        "creationTime": created_ns or int(client.seams.clock.wall() * 10**9),
        "restoreSize": snapshot.size_bytes,
        "readyToUse": snapshot.ready_to_use,
    }


async def delete(client: Client, driver: Driver, content: Object) -> None:
    from cluster.csi import csi_pb2
    from cluster.csi.driver import CsiError

    handle = (content.get("status") or {}).get("snapshotHandle")
    if not handle and "volumeHandle" in content["spec"]["source"]:
        # A call that timed out may have left a snapshot. Only repeating the call reveals its ID.
        try:
            with contextlib.suppress(InvalidParameters):
                handle = (await _take(client, driver, content)).snapshot_id
        except CsiError as error:
            if not error.is_final:
                raise
    if handle:
        annotations = content["metadata"].get("annotations") or {}
        secret = csi_drivers.noted_secret(annotations, DELETE_SECRET)
        secrets = await csi_drivers.secrets(client, secret)
        await driver.call(csi_pb2.DeleteSnapshotRequest(snapshot_id=handle, secrets=secrets))


async def _take(client: Client, driver: Driver, content: Object) -> Any:
    from cluster.csi import csi_pb2

    spec = content["spec"]
    if not (uid := spec["volumeSnapshotRef"].get("uid")):
        raise InvalidParameters("a content with a volumeHandle needs volumeSnapshotRef.uid")
    parameters, secrets = await _read_class(client, content, "snapshotter")
    request = csi_pb2.CreateSnapshotRequest(
        source_volume_id=spec["source"]["volumeHandle"],
        name=f"snapshot-{uid}",
        parameters=csi_drivers.plain(parameters) | csi_drivers.about_snapshot(content),
        secrets=secrets,
    )
    return (await driver.call(request)).snapshot


async def _look_up(client: Client, driver: Driver, content: Object) -> Any:
    from cluster.csi import csi_pb2

    handle = content["spec"]["source"]["snapshotHandle"]
    if not await driver.controller_can(csi_pb2.ControllerServiceCapability.RPC.LIST_SNAPSHOTS):
        return csi_pb2.Snapshot(snapshot_id=handle, ready_to_use=True)
    _, secrets = await _read_class(client, content, "snapshotter-list")
    response = await driver.call(csi_pb2.ListSnapshotsRequest(snapshot_id=handle, secrets=secrets))
    if not response.entries:
        raise InvalidParameters(f"the driver {driver.name} has no snapshot {handle}")
    snapshot = response.entries[0].snapshot
    snapshot.snapshot_id = handle
    return snapshot


async def _read_class(
    client: Client, content: Object, use: str
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the parameters of a content's class, and the secrets for one kind of call."""
    if not (name := content["spec"].get("volumeSnapshotClassName")):
        return {}, {}
    snapshot_class = await client.find(CLASSES, name)
    if snapshot_class is None:
        raise InvalidParameters(f"VolumeSnapshotClass {name} does not exist")
    parameters = snapshot_class.get("parameters") or {}
    secret = csi_drivers.secret_ref(parameters, use, csi_drivers.marks_of_snapshot(content))
    return parameters, await csi_drivers.secrets(client, secret)
