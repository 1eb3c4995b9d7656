"""The network, mounts and image pulls of `Cluster.run`, with real images on one node."""

from __future__ import annotations

import asyncio
import contextlib
import pickle
import socket
from collections.abc import Iterator
from pathlib import Path

import image_archives
import node_cluster
import pytest
from patience import eventually, seconds
from registries import own_registry

import raykube
from cluster.engine.containers import killing
from cluster.engine.images import packing
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.handle import pod_lifecycle
from cluster.kubelet.images.access import ImageAccess
from raykube import Mount

pytestmark = pytest.mark.needs("pod-networks", "kubectl", "busybox")
BOUND = {"nodeName": "node-1"}
IMAGE = "box:1"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[node_cluster.Cluster]:
    top = tmp_path_factory.mktemp("options")
    store = ImageStore(str(top / "store"))
    packing.load(store, str(image_archives.busybox(top / "box.tar", IMAGE)), architecture())
    with own_registry(Path(store.folder)) as registry:
        hub = {"docker.io": {"server": f"http://{registry.address}"}}
        config = {"registries": hub, "host_files": "never"}
        cluster = node_cluster.Cluster(top, node=config, own_networks=True)
        with contextlib.closing(cluster):
            yield cluster


@pytest.fixture(scope="module")
def kube(node: node_cluster.Cluster) -> Iterator[raykube.Cluster]:
    with contextlib.closing(raykube.Cluster(node.kubeconfig, None)) as handle:
        yield handle


def test_a_pod_without_a_network_reaches_only_itself(kube: raykube.Cluster) -> None:
    serve = "ls /sys/class/net; exec httpd -f -h /etc"
    with (
        kube.run(IMAGE, serve, spec=BOUND) as online,
        kube.run(IMAGE, serve, network=False, spec=BOUND) as offline,
    ):
        for host in ("127.0.0.1", offline.get()["status"]["podIP"]):
            eventually(lambda h=host: offline.exec(f"wget -O- {h}/hostname").stdout)
        assert "eth0" not in offline.logs()
        fetch = ["wget", "-O-", online.get()["status"]["podIP"] + "/hostname"]
        eventually(lambda: online.exec(fetch).stdout)
        assert "eth0" in online.logs()
        assert b"Network is unreachable" in offline.exec(fetch).stderr
        with offline.port_forward(80) as address, socket.create_connection(address) as client:
            client.sendall(b"GET /hostname HTTP/1.0\r\n\r\n")
            assert b"200 OK" in client.recv(100)


def test_mounts_shared_memory_and_variables(kube: raykube.Cluster, tmp_path: Path) -> None:
    (tmp_path / "key").write_text("host ")
    named = {"apiVersion": "v1", "metadata": {"name": "mounted"}}
    kube.apply(named | {"kind": "ConfigMap", "data": {"key": "config "}})
    kube.apply(named | {"kind": "Secret", "stringData": {"key": "secret"}})
    mounts = {
        "/m/a": Mount.host_path(tmp_path),
        "/m/b": Mount.config_map("mounted"),
        "/m/c": Mount.secret("mounted"),
        "/m/image": Mount.image(IMAGE, sub_path="bin"),
        "/m/scratch": Mount.scratch("1Mi"),
    }
    variables = {"env": {"A": "1"}, "container": {"env": [{"name": "B", "value": "2"}]}}
    with kube.run(
        IMAGE, "sleep 1000", mounts=mounts, shm_size="200Mi", spec=BOUND, **variables
    ) as pod:
        assert pod.exec("cat /m/*/key").stdout == b"host config secret"
        assert pod.exec("/m/image/busybox echo $A$B").stdout == b"12\n"
        assert pod.exec("for d in /m/*; do touch $d/x && echo $d; done").stdout == b"/m/scratch\n"
        assert b" 204800 " in pod.exec("df -k /dev/shm").stdout


@pytest.mark.more
@pytest.mark.parametrize(
    "mount",
    [Mount.image("typo@sha256:" + "0" * 64), Mount.secret("typo"), Mount.host_path("/typo")],
)
def test_a_misspelled_mount_fails_before_the_timeout(kube, mount: Mount, monkeypatch) -> None:
    monkeypatch.setattr(pod_lifecycle, "MOUNT_CHECK_S", (0.2, 0.2))
    with pytest.raises(RuntimeError, match=r"has failed: .*typo"):
        kube.run(IMAGE, "true", mounts={"/data": mount}, spec=BOUND, timeout_s=seconds())


def test_a_misspelled_sub_path_is_neither_empty_nor_created(kube, tmp_path: Path) -> None:
    for mount in (Mount.image(IMAGE, sub_path="typo"), Mount.host_path(tmp_path, sub_path="typo")):
        with pytest.raises(RuntimeError, match=r"subPath 'typo'.*No such file"):
            kube.run(IMAGE, "true", mounts={"/data": mount}, spec=BOUND)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("memory", ["64MB", "64m", 256])
def test_a_memory_limit_with_a_wrong_unit_is_refused(kube: raykube.Cluster, memory) -> None:
    with pytest.raises(ValueError, match=r"memory.*(64|256)"):
        kube.run(IMAGE, "true", memory=memory)


def test_a_runtime_that_the_node_lacks_is_refused(kube: raykube.Cluster) -> None:
    kind = {"apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass"}
    kube.apply(kind | {"metadata": {"name": "vm"}, "handler": "absent"})
    with pytest.raises(RuntimeError, match="node-1 does not support the runtime handler absent"):
        kube.run(IMAGE, "true", spec=BOUND | {"runtimeClassName": "vm"})


@pytest.mark.more
def test_pulls_do_not_count_towards_the_timeout(kube: raykube.Cluster, monkeypatch) -> None:
    timeout_s = seconds(3)
    pull = ImageAccess.pull

    async def slow_pull(*arguments):
        await asyncio.sleep(1.5 * timeout_s)
        return await pull(*arguments)

    monkeypatch.setattr(ImageAccess, "pull", slow_pull)
    options = {
        "mounts": {"/data": Mount({"image": {"reference": IMAGE, "pullPolicy": "Always"}})},
        "container": {"imagePullPolicy": "Always"},
    }
    with kube.run(IMAGE, "true", spec=BOUND, timeout_s=timeout_s, **options) as pod:
        assert pod.wait(seconds()) == 0


@pytest.mark.more
def test_a_kill_for_memory_is_a_result_that_says_so(kube: raykube.Cluster) -> None:
    hog = "dd if=/dev/zero of=/dev/null bs=100M"
    with kube.run(IMAGE, hog.split(), memory="32Mi", spec=BOUND) as pod:
        code = pod.wait(seconds())
    assert (code, code.reason) == (137, "OOMKilled")


@pytest.mark.more
def test_a_kill_for_disk_usage_is_not_a_result(kube: raykube.Cluster) -> None:
    mounts = {"/data": Mount.scratch("1Mi")}
    with kube.run(IMAGE, "sleep 1000", mounts=mounts, spec=BOUND) as pod:
        pod.write_file("/data/large", bytes(2 << 20))
        with pytest.raises(raykube.InfrastructureError, match=r"Evicted: .*1Mi"):
            list(pod.follow_logs())
        with pytest.raises(raykube.InfrastructureError, match=r"Evicted: .*1Mi"):
            pod.wait()


def test_a_kill_by_a_stopping_node_is_not_a_result(kube: raykube.Cluster, node) -> None:
    with kube.run(IMAGE, "sleep 1000", spec=BOUND) as pod:
        killing.terminate([node.data_dir], 5)
        for handle in (pod, pickle.loads(pickle.dumps(pod))):
            with pytest.raises(raykube.InfrastructureError, match="node was stopped"):
                handle.wait(seconds())
