"""The EBS driver's controller service, called as the CSI controllers call it."""

from __future__ import annotations

import asyncio

import pytest
from aws_server import REGION

from actors.seams import system_seams
from cluster.cloud.providers.aws.csi_controller import NAME, ZONE, EbsController
from cluster.csi import csi_pb2 as pb
from cluster.csi.driver import CsiError, Driver

GIB = 1 << 30


@pytest.fixture
def driver(tmp_path, site):
    """Run `test(call)` against the driver, on a socket of its own."""

    def run(test):
        async def body():
            component, socket = EbsController(), str(tmp_path / "ebs.sock")
            cloud = {"region": REGION, "endpointURL": site.server.url}
            config = {"socket": socket, "cluster_name": "test", "cloud_config": cloud}
            await component.start(system_seams(), config)
            client = Driver(socket)
            try:
                assert (await client.call(pb.GetPluginInfoRequest())).name == NAME
                await test(client.call)
            finally:
                await client.close()
                await component.stop()

        asyncio.run(body())

    return run


def create(name="pvc-1", size_gib=1, **parameters):
    request = pb.CreateVolumeRequest(name=name, parameters=parameters)
    request.capacity_range.required_bytes = size_gib * GIB
    request.accessibility_requirements.preferred.add(segments={ZONE: f"{REGION}a"})
    return request


def test_a_repeated_request_finds_the_volume_that_it_made(driver, site):
    async def test(call):
        first = (await call(create(iops="4000"))).volume
        assert (await call(create(iops="4000"))).volume == first
        assert first.accessible_topology[0].segments[ZONE] == f"{REGION}a"
        (volume,) = site.ec2.describe_volumes(VolumeIds=[first.volume_id])["Volumes"]
        assert (volume["VolumeType"], volume["Iops"]) == ("gp3", 4000)
        with pytest.raises(CsiError, match="ALREADY_EXISTS"):
            await call(create(size_gib=2))
        with pytest.raises(CsiError, match="unknown parameter colour: expected one of type, iops"):
            await call(create("other", colour="red"))
        for _ in range(2):
            await call(pb.DeleteVolumeRequest(volume_id=first.volume_id))

    driver(test)


def test_a_volume_is_attached_to_one_instance_at_a_time(driver, site):
    async def test(call):
        site.run("n1"), site.run("n2")
        volume = (await call(create())).volume.volume_id

        def attach(node):
            wanted = {"volume_id": volume, "node_id": site.instances[node]}
            return pb.ControllerPublishVolumeRequest(**wanted)

        device = (await call(attach("n1"))).publish_context["devicePath"]
        assert (await call(attach("n1"))).publish_context["devicePath"] == device
        with pytest.raises(CsiError, match="FAILED_PRECONDITION"):
            await call(attach("n2"))
        with pytest.raises(CsiError, match="FAILED_PRECONDITION"):
            await call(pb.DeleteVolumeRequest(volume_id=volume))
        detach = {"volume_id": volume, "node_id": site.instances["n1"]}
        for _ in range(2):
            await call(pb.ControllerUnpublishVolumeRequest(**detach))
        await call(attach("n2"))

    driver(test)


def test_a_volume_grows_and_is_restored_from_a_snapshot(driver, site):
    async def test(call):
        volume = (await call(create())).volume.volume_id
        grow = pb.ControllerExpandVolumeRequest(volume_id=volume)
        grow.capacity_range.required_bytes = 2 * GIB
        assert (await call(grow)).capacity_bytes == 2 * GIB
        take = pb.CreateSnapshotRequest(name="s", source_volume_id=volume)
        snapshot = (await call(take)).snapshot
        assert (await call(take)).snapshot == snapshot
        assert snapshot.ready_to_use
        restore = create("restored", 2)
        restore.volume_content_source.snapshot.snapshot_id = snapshot.snapshot_id
        made = (await call(restore)).volume.volume_id
        (found,) = site.ec2.describe_volumes(VolumeIds=[made])["Volumes"]
        assert found["SnapshotId"] == snapshot.snapshot_id
        for _ in range(2):
            await call(pb.DeleteSnapshotRequest(snapshot_id=snapshot.snapshot_id))

    driver(test)
