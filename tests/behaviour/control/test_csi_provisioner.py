"""The CSI provisioner with a driver that times out, or creates the wrong volume."""

from __future__ import annotations

import pytest

from cluster.controllers.storage import provisioner
from cluster.controllers.storage.csi_attacher import ATTACHMENTS
from cluster.controllers.storage.csi_drivers import CsiDrivers
from cluster.controllers.storage.provisioner import CLAIMS, CLASSES, VOLUMES
from cluster.csi import csi_pb2 as pb
from cluster.csi.driver import CsiError

STORAGE = {"apiVersion": "storage.k8s.io/v1"}


class Driver:
    """A driver that ignores data sources. `volumes` has the request for each of its volumes."""

    name = "d.example"

    def __init__(self):
        self.volumes, self.error, self.size_bytes = {}, "", 0

    async def controller_can(self, capability):
        return capability == pb.ControllerServiceCapability.RPC.CLONE_VOLUME

    async def has_topology(self):
        return False

    async def is_empty(self):
        return not self.volumes

    async def call(self, request):
        if isinstance(request, pb.DeleteVolumeRequest):
            self.volumes.pop(request.volume_id, None)
            return pb.DeleteVolumeResponse()
        self.volumes[request.name] = request
        if self.error:
            raise CsiError("CreateVolume", self.error, "")
        volume = pb.Volume(volume_id=request.name, capacity_bytes=self.size_bytes)
        return pb.CreateVolumeResponse(volume=volume)


@pytest.fixture
def driver(monkeypatch):
    async def get(_self, name):
        return fake if name == fake.name else None

    fake = Driver()
    monkeypatch.setattr(CsiDrivers, "get", get)
    monkeypatch.setattr(provisioner, "_LOOK_S", 0.1)
    return fake


async def start(plane, parameters=None):
    controllers = ["*", "-persistentvolume-attach-detach"]
    await plane.manager(csi_folder=str(plane.folder / "csi"), controllers=controllers)
    head = STORAGE | {"kind": "StorageClass", "metadata": {"name": "disks"}}
    await plane.client.create(
        CLASSES, head | {"provisioner": Driver.name, "parameters": parameters}
    )


async def create_claim(plane, name, **spec):
    resources = {"requests": {"storage": "1Gi"}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": resources, **spec}
    metadata = {"name": name, "namespace": "default"}
    head = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}
    await plane.client.create(CLAIMS, head | {"spec": spec | {"storageClassName": "disks"}})


async def event(plane, text):
    async def is_recorded():
        return any(text in each["message"] for each in await plane.items("events", ""))

    await plane.until(is_recorded)


def test_a_volume_is_reclaimed_if_its_claim_is_deleted_during_a_timeout(control_plane, driver):
    async def test(plane):
        await start(plane)
        driver.error = "DEADLINE_EXCEEDED"
        await create_claim(plane, "data")
        await event(plane, driver.error)
        await plane.client.delete(CLAIMS, "data", "default")
        await plane.gone(CLAIMS, "data")
        assert driver.volumes
        driver.error = ""
        await plane.until(driver.is_empty)

    control_plane(test)


def test_a_claim_never_gets_a_volume_that_it_did_not_request(control_plane, driver):
    async def test(plane):
        await start(plane, {"fsType": "xfs"})
        await create_claim(plane, "data", accessModes=["ReadWriteOnce", "ReadOnlyMany"])
        await event(plane, "Successfully provisioned")
        await create_claim(plane, "selects", selector={"matchLabels": {"backup": "monday"}})
        await event(plane, "with a selector")
        source = {"kind": "PersistentVolumeClaim", "name": "data"}
        await create_claim(plane, "clone", dataSource=source)
        await event(plane, "without the content")
        driver.size_bytes = 1024
        await create_claim(plane, "small")
        await event(plane, "only 1024 bytes")
        (request,) = driver.volumes.values()
        assert [each.mount.fs_type for each in request.volume_capabilities] == ["xfs", "xfs"]

    control_plane(test)


def test_a_volume_is_deleted_once_it_is_detached_even_without_its_secret(control_plane, driver):
    async def test(plane):
        metadata = {"name": "key", "namespace": "default"}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata}
        await plane.client.create("secrets", secret | {"stringData": {"key": "k"}})
        await start(plane, {f"csi.storage.k8s.io/secret-{k}": v for k, v in metadata.items()})
        await create_claim(plane, "data")
        await event(plane, "Successfully provisioned")
        (request,) = driver.volumes.values()
        assert request.secrets == {"key": "k"}
        source = {"persistentVolumeName": request.name}
        spec = {"attacher": Driver.name, "nodeName": "n1", "source": source}
        head = STORAGE | {"kind": "VolumeAttachment", "metadata": {"name": "a"}}
        await plane.client.create(ATTACHMENTS, head | {"spec": spec})
        await plane.client.delete("secrets", "key", "default")
        await plane.client.delete(CLAIMS, "data", "default")
        await event(plane, "still attached to node n1")
        assert driver.volumes
        await plane.client.delete(ATTACHMENTS, "a")
        await plane.gone(VOLUMES, request.name, "")
        assert not driver.volumes

    control_plane(test)
