"""EBS volumes from claim to pod. A loop device substitutes for the attached volume."""

from __future__ import annotations

import pytest
from aws_server import REGION
from node_cluster import IDLE
from patience import ELECTION, eventually
from volume_cluster import VolumeCluster, claim, of_claim, user

from cluster.cloud.manager import CloudControllerManager
from cluster.cloud.providers.aws.csi_controller import NAME, ZONE, EbsController
from cluster.cloud.providers.aws.csi_node import EbsNode
from cluster.kubelet.volumes import mounting

pytestmark = pytest.mark.needs("kubectl", "mounts", "loop-devices")


@pytest.fixture
def devices(tmp_path):
    """Yield a device directory that contains the first device name that a volume is given."""
    folder, image = tmp_path / "dev", str(tmp_path / "image")
    folder.mkdir()
    mounting.make_image(image, 1 << 30, formatted=False)
    (folder / "xvdba").symlink_to(mounting.attach_loop(image))
    yield str(folder)
    mounting.detach_loops(image)


@pytest.fixture
def cluster(tmp_path, site, devices):
    csi = tmp_path / "csi"
    made = VolumeCluster(tmp_path, {"cloud_provider": "external"}, csi_folder=str(csi))
    aws = {"cloud_config": {"region": REGION, "endpointURL": site.server.url}}
    aws |= {"cluster_name": "test"}
    own = {"client": made._client("admin")}
    machines = {"node-1": site.run("node-1")}
    manager = {"name": "cloud", "cloud_provider": "aws", "election": ELECTION, "machines": machines}
    registry = f"{made.data_dir}/plugins_registry/ebs.sock"
    node = {"node_name": "node-1", "socket": registry, "devices": devices}
    for component, config in (
        (CloudControllerManager(), manager | own | aws),
        (EbsController(), {"socket": str(csi / "ebs.sock"), **aws}),
        (EbsNode(), node | own),
    ):
        made._call(made._run(component, **config))
    yield made
    made.close()


def test_a_provisioned_volume_follows_its_pods_and_is_deleted_with_the_claim(cluster, site):
    def volumes():
        found = site.ec2.describe_volumes()["Volumes"]
        return [v for v in found if any(t["Key"] == "CSIVolumeName" for t in v.get("Tags", ()))]

    cluster.eventually_get("storageclass", "ebs")
    zone = f'.spec.drivers[?(@.name=="{NAME}")].nodeID'
    cluster.eventually_get("csinode", "node-1")
    cluster.reaches("csinode", "node-1", zone, site.instances["node-1"])
    assert cluster.get("node", "node-1")["metadata"]["labels"][ZONE] == f"{REGION}a"
    write = f"echo kept > /data/x; {IDLE}"
    data = claim("data", "1Gi", storageClassName="ebs")
    cluster.apply(data, user("first", write, volume=of_claim("data")))
    cluster.runs("first")
    (volume,) = volumes()
    assert (volume["Size"], volume["AvailabilityZone"]) == (1, f"{REGION}a")
    assert volume["Attachments"][0]["InstanceId"] == site.instances["node-1"]
    cluster.kubectl("delete", "pod", "first")
    eventually(lambda: volumes()[0]["State"] == "available", "the volume is detached")
    cluster.apply(user("second", "cat /data/x", volume=of_claim("data")))
    assert cluster.ended("second") == "kept\n"
    cluster.kubectl("delete", "pod/second", "pvc/data")
    eventually(lambda: not volumes(), "the volume is deleted")
