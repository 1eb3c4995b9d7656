"""Finds and connects to CSI drivers, each of which has a socket `NAME.sock` in one directory.

A driver's controller service runs on the controller manager's host and creates the socket. The
controller manager takes the place of upstream's sidecar containers.
"""

from __future__ import annotations

import asyncio
import base64
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from cluster.client import Client
from cluster.csi import sockets
from cluster.csi.sockets import Socket
from cluster.machinery import quantity
from cluster.machinery.meta import Object

if TYPE_CHECKING:
    from cluster.csi.driver import Driver


_PREFIX = "csi.storage.k8s.io/"
MODIFY_SECRET = (
    "volume.kubernetes.io/controller-modify-secret-name",
    "volume.kubernetes.io/controller-modify-secret-namespace",
)
"""The volume annotations that name the Secret for ControllerModifyVolume."""
_RESERVED = re.compile(
    r"fstype|((provisioner|controller-(publish|expand|modify)|node-(stage|publish|expand)"
    r"|snapshotter(-list)?|group-snapshotter(-get)?)-)?secret-name(space)?"
)
_MARK = re.compile(r"\$\{([^}]*)\}")
_TENANT_CHOSEN = ("pvc.name", "pvc.annotations", "volumesnapshot.name")
"""The variables that may not select a Secret's namespace, as any tenant can set their values."""


class InvalidParameters(Exception):
    """A call cannot be made, because its class, Secret or volume is missing or invalid."""


class CsiDrivers:
    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._by_socket: dict[Socket, Driver] = {}
        self._lock = asyncio.Lock()

    async def get(self, name: str) -> Driver | None:
        """Return the driver with this name, or None. Raises CsiError if a driver fails."""
        async with self._lock:
            await self._look()
        return next((d for d in self._by_socket.values() if d.name == name), None)

    async def names(self) -> list[str]:
        async with self._lock:
            await self._look()
        return sorted(driver.name for driver in self._by_socket.values())

    async def _look(self) -> None:
        found = sockets.listed(self._folder)
        for socket in self._by_socket.keys() - found:
            await self._by_socket.pop(socket).close()
        if new := found - self._by_socket.keys():
            await self._meet(new)

    async def _meet(self, new: set[Socket]) -> None:
        """Connect to newly found driver sockets. gRPC is imported lazily, as most clusters have no
        driver.
        """
        from cluster.csi import csi_pb2
        from cluster.csi.driver import CsiError, Driver

        for socket in new:
            driver = Driver(socket[0])
            try:
                answer = await driver.call(csi_pb2.GetPluginInfoRequest(), timeout_s=5.0)
            except CsiError:  # The driver is starting or gone. The next scan retries it.
                await driver.close()
                continue
            driver.name = answer.name
            self._by_socket[socket] = driver

    async def close(self) -> None:
        for driver in self._by_socket.values():
            await driver.close()
        self._by_socket.clear()


async def why_no_attributes(driver: Driver, attributes: Object) -> str:
    """Return why a VolumeAttributesClass cannot be used with this driver, or ""."""
    from cluster.csi import csi_pb2

    name, wanted = attributes["metadata"]["name"], attributes["driverName"]
    if wanted != driver.name:
        return f"VolumeAttributesClass {name} is for the driver {wanted}, not for {driver.name}"
    can = await driver.controller_can(csi_pb2.ControllerServiceCapability.RPC.MODIFY_VOLUME)
    return "" if can else f"the driver {driver.name} cannot modify volumes"


def plain(parameters: dict[str, str]) -> dict[str, str]:
    """Return a class's parameters without the reserved keys. Raises InvalidParameters."""
    for key in parameters:
        if key.startswith(_PREFIX) and not _RESERVED.fullmatch(key.removeprefix(_PREFIX)):
            raise InvalidParameters(f"unknown parameter {key}: the prefix {_PREFIX} is reserved")
    return {k: v for k, v in parameters.items() if not k.startswith(_PREFIX)}


def size_of(size_bytes: int, requested: str = "0") -> str:
    """Return a size that a driver reports. If it is unknown or as requested, return `requested`."""
    if size_bytes in (0, quantity.value(requested)):
        return requested
    return quantity.format(quantity.parse(size_bytes), binary=True)


def fs_type(parameters: dict[str, str]) -> str:
    deprecated = next((value for key, value in parameters.items() if key.lower() == "fstype"), "")
    return parameters.get(f"{_PREFIX}fstype") or deprecated


def about_claim(volume: str, claim: Object) -> dict[str, str]:
    """Return the CSI parameters that give a driver the names of a claim and its volume.

    Drivers use these parameters to name and tag the storage that they create.
    """
    metadata = claim["metadata"]
    return {
        f"{_PREFIX}pvc/name": metadata["name"],
        f"{_PREFIX}pvc/namespace": metadata["namespace"],
        f"{_PREFIX}pv/name": volume,
    }


def marks_of_claim(volume: str, claim: Object) -> dict[str, str]:
    """Return the values for the `${...}` variables in a StorageClass's Secret references."""
    metadata = claim["metadata"]
    notes = metadata.get("annotations") or {}
    return {
        "pv.name": volume,
        "pvc.name": metadata["name"],
        "pvc.namespace": metadata["namespace"],
        **{f"pvc.annotations['{key}']": value for key, value in notes.items()},
    }


def about_snapshot(content: Object) -> dict[str, str]:
    """Return the CSI parameters that give a driver the names of a VolumeSnapshot and its
    content.
    """
    of = content["spec"]["volumeSnapshotRef"]
    return {
        f"{_PREFIX}volumesnapshot/name": of["name"],
        f"{_PREFIX}volumesnapshot/namespace": of["namespace"],
        f"{_PREFIX}volumesnapshotcontent/name": content["metadata"]["name"],
    }


def marks_of_snapshot(content: Object) -> dict[str, str]:
    """Return the values for the `${...}` variables in a VolumeSnapshotClass's Secret references."""
    of = content["spec"]["volumeSnapshotRef"]
    return {
        "volumesnapshot.name": of["name"],
        "volumesnapshot.namespace": of["namespace"],
        "volumesnapshotcontent.name": content["metadata"]["name"],
    }


def secret_ref(parameters: dict[str, str], use: str, marks: Mapping[str, str]) -> Object | None:
    """Return the name and namespace of the Secret for a CSI operation such as `node-stage`.

    They are read from the class's `parameters`, with `${...}` variables filled in from `marks`.
    An operation without its own Secret uses the class's default Secret, if there is one. Raises
    InvalidParameters.
    """
    for key in (f"{_PREFIX}{use}-secret", f"{_PREFIX}secret"):
        name, namespace = parameters.get(f"{key}-name"), parameters.get(f"{key}-namespace")
        if name is None and namespace is None:
            continue
        if not name or not namespace:
            raise InvalidParameters(f"the class must set both {key}-name and {key}-namespace")
        trusted = {k: v for k, v in marks.items() if k.partition("[")[0] not in _TENANT_CHOSEN}
        return {"name": _filled(name, marks), "namespace": _filled(namespace, trusted)}
    return None


def note_secret(reference: Object | None, keys: tuple[str, str]) -> dict[str, str]:
    """Store a Secret reference in annotations, because the class may be deleted later."""
    return {} if reference is None else dict(zip(keys, reference.values(), strict=True))


def noted_secret(annotations: Mapping[str, str], keys: tuple[str, str]) -> Object | None:
    """Read a Secret reference that `note_secret` stored."""
    name, namespace = (annotations.get(key) for key in keys)
    return {"name": name, "namespace": namespace} if name and namespace else None


def _filled(text: str, marks: Mapping[str, str]) -> str:
    for variable in _MARK.findall(text):
        if variable not in marks:
            known = ", ".join(sorted(marks))
            raise InvalidParameters(f"cannot resolve {text!r}: its variables can be {known}")
    return _MARK.sub(lambda found: marks[found[1]], text)


async def secrets(client: Client, reference: Object | None) -> dict[str, str]:
    """Return the decoded data of a Secret for a driver. Raises InvalidParameters."""
    if not reference:
        return {}
    found = await client.find("secrets", reference["name"], reference["namespace"])
    if found is None:
        raise InvalidParameters(f'secret "{reference["namespace"]}/{reference["name"]}" not found')
    return {k: base64.b64decode(v).decode() for k, v in (found.get("data") or {}).items()}
