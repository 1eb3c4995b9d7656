"""Resolves and checks a claim's data source: another claim, or a snapshot."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from cluster.client import Client
from cluster.controllers import finalizers
from cluster.controllers.storage.provisioner import CLAIMS, VOLUMES, ProvisioningError
from cluster.controllers.storage.snapshots import CONTENTS, SNAPSHOTS
from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object

if TYPE_CHECKING:
    from cluster.csi.driver import Driver

ALLOW_MODE_CHANGE = "snapshot.storage.kubernetes.io/allow-volume-mode-change"
CLONING = "provisioner.storage.kubernetes.io/cloning-protection"
INDEX = "pending source"
_RETRY_S = 2.0


def pending_sources(claim: Object) -> list[str]:
    """Return KIND:NAMESPACE/NAME for the data source of a claim that has no volume yet."""
    source = claim["spec"].get("dataSource")
    if not source or (claim.get("status") or {}).get("phase") != "Pending":
        return []
    return [f"{source['kind']}:{meta.namespace(claim)}/{source['name']}"]


async def resolve(client: Client, driver: Driver, claim: Object) -> Any:
    """Return a new volume's VolumeContentSource, or None. Raises ProvisioningError."""
    from cluster.csi import csi_pb2

    source = claim["spec"].get("dataSource") or claim["spec"].get("dataSourceRef")
    if not source:
        return None
    resolved, rpcs = csi_pb2.VolumeContentSource(), csi_pb2.ControllerServiceCapability.RPC
    kind, name, namespace = source["kind"], source["name"], meta.namespace(claim)
    if kind == "PersistentVolumeClaim" and not source.get("apiGroup"):
        if not await driver.controller_can(rpcs.CLONE_VOLUME):
            raise ProvisioningError(f"the driver {driver.name} cannot clone volumes")
        original = await client.get(CLAIMS, name, namespace)
        if (original.get("status") or {}).get("phase") != "Bound":
            raise ProvisioningError(f"the source claim {name} is not bound", after_s=_RETRY_S)
        volume = await client.get(VOLUMES, original["spec"]["volumeName"])
        if problem := why_not_cloned(claim, driver.name, original, volume):
            raise ProvisioningError(f"the source claim {name} {problem}")
        await finalizers.add(client, CLAIMS, original, CLONING)
        resolved.volume.volume_id = volume["spec"]["csi"]["volumeHandle"]
    elif kind == "VolumeSnapshot" and source.get("apiGroup") == SNAPSHOTS.group:
        snapshot = await client.get(SNAPSHOTS, name, namespace)
        if not (snapshot.get("status") or {}).get("readyToUse"):
            raise ProvisioningError(f"snapshot {name} is not ready to use", after_s=_RETRY_S)
        content = await client.get(CONTENTS, snapshot["status"]["boundVolumeSnapshotContentName"])
        if problem := why_not_restored(claim, driver.name, snapshot, content):
            raise ProvisioningError(f"snapshot {name} {problem}")
        resolved.snapshot.snapshot_id = content["status"]["snapshotHandle"]
    else:
        raise ProvisioningError(f"a volume cannot be created from a {kind}", after_s=300.0)
    return resolved


def why_not_cloned(claim: Object, driver: str, original: Object, volume: Object) -> str:
    """Return why `claim` cannot be a clone of the claim `original` and its volume, or ""."""
    if original["metadata"].get("deletionTimestamp") and CLONING not in meta.finalizers(original):
        return "is being deleted"
    if (volume["spec"].get("claimRef") or {}).get("uid") != original["metadata"]["uid"]:
        return f"is not bound to {meta.name(volume)}"
    if (volume["spec"].get("csi") or {}).get("driver") != driver:
        return f"has no volume of the driver {driver}"
    if _mode(volume) != _mode(claim):
        return f"has volumeMode {_mode(volume)}, which a clone must have too"
    return _why_too_small(claim, original["spec"]["resources"]["requests"]["storage"])


def why_not_restored(claim: Object, driver: str, snapshot: Object, content: Object) -> str:
    """Return why a snapshot and its content cannot be restored to `claim`, or ""."""
    # The deletion of a snapshot waits for the claims that were pending when it began.
    deleted_at = snapshot["metadata"].get("deletionTimestamp")
    if deleted_at and deleted_at < claim["metadata"]["creationTimestamp"]:
        return "is being deleted"
    if not is_bound(content, snapshot):
        return f"is not bound to {meta.name(content)}"
    if content["spec"]["driver"] != driver:
        return f"was not taken by the driver {driver}"
    mode = content["spec"].get("sourceVolumeMode") or _mode(claim)
    allowed = (content["metadata"].get("annotations") or {}).get(ALLOW_MODE_CHANGE, "")
    # The kernel would mount a file system that a tenant has written block by block.
    if mode != _mode(claim) and allowed.lower() not in ("true", "t", "1"):
        remedy = f"to change it, annotate {meta.name(content)} with {ALLOW_MODE_CHANGE}=true"
        return f"has volumeMode {mode}: {remedy}"
    return _why_too_small(claim, str(snapshot["status"].get("restoreSize") or 0))


def is_bound(content: Object, snapshot: Object) -> bool:
    return bool(content["spec"]["volumeSnapshotRef"].get("uid") == snapshot["metadata"]["uid"])


def _mode(obj: Object) -> str:
    return str(obj["spec"].get("volumeMode") or "Filesystem")


def _why_too_small(claim: Object, size: str) -> str:
    requested = claim["spec"]["resources"]["requests"]["storage"]
    if quantity.value(requested) < quantity.value(size):
        return f"is larger than {requested}: request at least {size}"
    return ""
