"""NFS volumes of pods on two nodes, with a real server that also becomes unreachable."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Any

import nfs_server
import pytest
from patience import eventually, timeout
from volume_cluster import VolumeCluster, claim, of_claim, user

from cluster.engine.system import host_mounts

pytestmark = pytest.mark.needs("kubectl", "nfs")


@pytest.fixture(scope="module")
def server() -> Iterator[nfs_server.NfsServer]:
    made = nfs_server.NfsServer()
    yield made
    made.close()


@pytest.fixture(scope="module")
def cluster(
    server: nfs_server.NfsServer, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[VolumeCluster]:
    made = VolumeCluster(tmp_path_factory.mktemp("cluster"))
    made.add_node(2)
    yield made
    made.close()


def mounted() -> list[str]:
    return [point for point, kind in host_mounts.mounts() if kind in ("nfs", "nfs4")]


def source(server: nfs_server.NfsServer) -> dict[str, Any]:
    return {"nfs": {"server": nfs_server.ADDRESS, "path": str(server.folder)}}


def test_an_inline_nfs_volume_works_and_leaves_no_mount(
    cluster: VolumeCluster, server: nfs_server.NfsServer
) -> None:
    cluster.apply(user("inline", "echo $HOSTNAME > /data/from", volume=source(server)))
    cluster.ended("inline")
    assert (server.folder / "from").read_text() == "inline\n"
    cluster.kubectl("delete", "pod", "inline", timeout())
    assert not mounted()


def test_pods_of_two_nodes_share_a_volume(
    cluster: VolumeCluster, server: nfs_server.NfsServer
) -> None:
    spec = {"accessModes": ["ReadWriteMany"], "storageClassName": "by-hand"}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "shared"}}
    volume["spec"] = {**spec, **source(server), "capacity": {"storage": "16Mi"}}
    volume["spec"]["mountOptions"] = ["noatime"]
    answer = "until [ -e /data/ask ]; do sleep 1; done; echo $HOSTNAME > /data/answer"
    ask = "touch /data/ask; until [ -s /data/answer ]; do sleep 1; done; cat /data/answer"
    cluster.apply(
        volume,
        claim("shared", **spec),
        user("answers", answer, volume=of_claim("shared"), nodeName="node-1"),
        user("asks", ask, volume=of_claim("shared"), nodeName="node-2"),
    )
    assert cluster.ended("asks") == "answers\n"
    cluster.kubectl("delete", "pod", "answers", "asks", timeout())
    cluster.kubectl("delete", "pvc", "shared", timeout())
    cluster.kubectl("delete", "pv", "shared", timeout())
    assert (server.folder / "answer").exists()
    assert not mounted()


def test_a_class_creates_and_removes_a_directory_for_each_claim(
    cluster: VolumeCluster, server: nfs_server.NfsServer
) -> None:
    made_by = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass"}
    made_by |= {"metadata": {"name": "nfs"}, "provisioner": "raykube.io/nfs"}
    made_by["parameters"] = {"server": nfs_server.ADDRESS, "share": str(server.folder)}
    spec = {"accessModes": ["ReadWriteMany"], "storageClassName": "nfs"}
    write = "echo kept > /data/x; mkdir /data/more; cat /data/x"
    cluster.apply(
        made_by, claim("dynamic", **spec), user("writes", write, volume=of_claim("dynamic"))
    )
    assert cluster.ended("writes") == "kept\n"
    name = cluster.get("pvc", "dynamic")["spec"]["volumeName"]
    assert sorted(os.listdir(server.folder / name)) == ["more", "x"]
    cluster.kubectl("delete", "pod", "writes", timeout())
    cluster.kubectl("delete", "pvc", "dynamic", timeout())
    cluster.gone(f"pv/{name}")
    assert not (server.folder / name).exists()
    assert not mounted()


def test_an_unreachable_server_blocks_only_its_own_pods(
    cluster: VolumeCluster, server: nfs_server.NfsServer
) -> None:
    """Invariant: An unreachable NFS server delays only the pods that use it.

    Implemented in `cluster.nfs`, `plugins.nfs.Nfs`. See also
    `test_a_command_that_hangs_is_killed_with_its_children`.
    """
    cluster.apply(user("before", "exec sleep 1000", volume=source(server)))
    cluster.runs("before")
    server.go_away()
    try:
        cluster.apply(user("during", "echo there", volume=source(server)))

        def told() -> bool:
            return "did not respond" in cluster.kubectl("describe", "pod", "during")

        eventually(told)
        cluster.apply(user("other", "echo works", volume={"emptyDir": {}}, nodeName="node-1"))
        assert cluster.ended("other") == "works\n"
        cluster.kubectl("delete", "pod", "before", timeout())
        cluster.kubectl("wait", "--for=condition=Ready", "node", "--all", timeout())
    finally:
        server.come_back()
    assert cluster.ended("during") == "there\n"
    cluster.kubectl("delete", "pod", "during", "other", timeout())
    eventually(lambda: not mounted())
