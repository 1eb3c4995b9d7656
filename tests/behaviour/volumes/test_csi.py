"""A CSI driver in a process of its own: provisioned, attached, staged, grown, snapshotted, gone."""

from __future__ import annotations

import base64
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import csi_driver
import pytest
from node_cluster import IDLE
from patience import eventually, timeout
from volume_cluster import VolumeCluster, claim, of_claim, user

from cluster.engine.system import host_mounts
from cluster.kubelet import kubelet
from cluster.kubelet.volumes.volume_loop import VolumeLoop

pytestmark = pytest.mark.needs("kubectl", "mounts")
SNAPSHOT = "snapshot.storage.k8s.io"


class Driver:
    """The driver's process and its directory."""

    def __init__(self, folder: Path, cluster: VolumeCluster) -> None:
        self.folder, self.cluster = folder, cluster
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        program = [sys.executable, csi_driver.__file__, str(self.folder)]
        root = str(Path(__file__).parents[3])
        self.process = subprocess.Popen(
            program, stdout=subprocess.PIPE, env={**os.environ, "PYTHONPATH": root}
        )
        assert self.process.stdout is not None
        assert self.process.stdout.readline() == b"ready\n"
        registry = Path(self.cluster.data_dir) / "plugins_registry/folders.sock"
        for link, socket in (
            (registry, "reg.sock"),
            (self.cluster.csi / "folders.sock", "csi.sock"),
        ):
            link.parent.mkdir(parents=True, exist_ok=True)
            link.unlink(missing_ok=True)
            link.symlink_to(self.folder / socket)

    def stop(self) -> None:
        assert self.process is not None
        assert self.process.stdout is not None
        self.process.kill()
        self.process.wait()
        self.process.stdout.close()

    def calls(self, name: str) -> int:
        return (self.folder / "calls").read_text().split().count(name)

    def fail(self, name: str, code: str) -> None:
        (self.folder / f"fail-{name}").write_text(code)

    def heal(self, name: str) -> None:
        (self.folder / f"fail-{name}").unlink()

    def record(self, name: str) -> dict[str, Any]:
        return csi_driver.record(self.folder / "volumes" / name)

    def volumes(self) -> list[str]:
        return sorted(os.listdir(self.folder / "volumes"))


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VolumeCluster]:
    folder = tmp_path_factory.mktemp("cluster")
    with pytest.MonkeyPatch.context() as patch:  # Kubelets notice resized claims at a resync.
        patch.setattr(kubelet, "VolumeLoop", partial(VolumeLoop, resync_s=1.0))
        made = VolumeCluster(folder, csi_folder=str(folder / "csi"))
    made.csi = folder / "csi"
    yield made
    made.close()


@pytest.fixture(scope="module")
def short_update_period() -> Iterator[None]:
    """Let a CSIDriver have its volume limit read every second, instead of every ten seconds."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("cluster.machinery.builtin.csi_driver._MIN_PERIOD_S", 1)
        yield


@pytest.fixture(scope="module")
def driver(
    cluster: VolumeCluster, short_update_period: None, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Driver]:
    made = Driver(tmp_path_factory.mktemp("d"), cluster)
    (made.folder / "limit").write_text("7")
    made.start()
    head = {"apiVersion": "storage.k8s.io/v1", "metadata": {"name": csi_driver.NAME}}
    modes = ["Persistent", "Ephemeral"]
    cluster.apply(
        head
        | {
            "kind": "CSIDriver",
            "spec": {
                "attachRequired": True,
                "podInfoOnMount": True,
                "storageCapacity": True,
                "fsGroupPolicy": "File",
                "nodeAllocatableUpdatePeriodSeconds": 1,
                "tokenRequests": [{"audience": "vault", "expirationSeconds": 900}],
                "volumeLifecycleModes": modes,
            },
        },
        head
        | {
            "kind": "StorageClass",
            "metadata": {"name": "folders"},
            "provisioner": csi_driver.NAME,
            "parameters": {"flavour": "plain", "csi.storage.k8s.io/fstype": "none"},
            "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": True,
        },
    )
    listed = f'.spec.drivers[?(@.name=="{csi_driver.NAME}")]'
    cluster.eventually_get("csinode", "node-1")
    cluster.reaches("csinode", "node-1", f"{listed}.allocatable.count", "7")
    yield made
    made.stop()


def mounted(cluster: VolumeCluster) -> list[str]:
    return [point for point, _ in host_mounts.mounts() if point.startswith(cluster.data_dir)]


def on(name: str, **more: Any) -> dict[str, Any]:
    return claim(name, storageClassName="folders", **more)


def test_a_node_reports_its_drivers_and_their_topology(
    cluster: VolumeCluster, driver: Driver
) -> None:
    (entry,) = cluster.get("csinode", "node-1")["spec"]["drivers"]
    assert entry == {
        "name": csi_driver.NAME,
        "nodeID": csi_driver.NODE,
        "topologyKeys": [csi_driver.ZONE],
        "allocatable": {"count": 7},
    }
    assert cluster.get("node", "node-1")["metadata"]["labels"][csi_driver.ZONE] == "z1"
    assert (driver.folder / "registered").read_text() == "True"
    (driver.folder / "limit").write_text("8")
    listed = f'.spec.drivers[?(@.name=="{csi_driver.NAME}")]'
    cluster.reaches("csinode", "node-1", f"{listed}.allocatable.count", "8")


def test_a_volume_is_provisioned_attached_staged_published_and_torn_down(
    cluster: VolumeCluster, driver: Driver
) -> None:
    """Invariant: Every CSI operation is undone, even if the driver fails or crashes partway.

    Implemented in `plugins.csi.Csi`, `csi_attacher.CsiAttacher`, `provisioner.Provisioner`.
    """
    script = f"echo kept > /data/x; stat -c %g /data; echo up; {IDLE}"
    group = {"fsGroup": 4321}
    cluster.apply(on("life"), user("life", script, volume=of_claim("life"), securityContext=group))
    cluster.runs("life")
    name = cluster.get("pvc", "life")["spec"]["volumeName"]
    volume = cluster.get("pv", name)
    assert volume["spec"]["csi"]["volumeAttributes"] == {
        "made-by": csi_driver.NAME,
        "flavour": "plain",
        "csi.storage.k8s.io/pvc/name": "life",
        "csi.storage.k8s.io/pvc/namespace": "default",
        "csi.storage.k8s.io/pv/name": name,
    }
    required = volume["spec"]["nodeAffinity"]["required"]["nodeSelectorTerms"]
    assert required[0]["matchExpressions"][0]["key"] == csi_driver.ZONE
    (attachment,) = cluster.get("volumeattachment")["items"]
    assert attachment["status"]["attached"] is True
    unique = f"kubernetes.io/csi/{csi_driver.NAME}^{name}"
    status = cluster.get("node", "node-1")["status"]
    assert [each["name"] for each in status["volumesAttached"]] == [unique]
    assert status["volumesInUse"] == [unique]
    assert driver.record(name)["attached"] == csi_driver.NODE
    eventually(lambda: "4321" in cluster.kubectl("logs", "life"))
    cluster.kubectl("delete", "pod", "life", timeout())
    cluster.gone(f"volumeattachment/{attachment['metadata']['name']}")
    assert driver.record(name)["attached"] == ""
    cluster.kubectl("delete", "pvc", "life", timeout())
    cluster.gone(f"pv/{name}")
    assert name not in driver.volumes()
    assert not mounted(cluster)


def test_a_volume_is_unstaged_after_its_last_use_on_the_node(
    cluster: VolumeCluster, driver: Driver
) -> None:
    twice = user("twice", f"echo kept > /data/x; {IDLE}", volume=of_claim("shared"))
    twice["spec"]["volumes"].append({"name": "w", **of_claim("shared")})
    twice["spec"]["containers"][0]["volumeMounts"].append({"name": "w", "mountPath": "/again"})
    cluster.apply(on("shared"), twice)
    cluster.runs("twice")
    name = cluster.get("pvc", "shared")["spec"]["volumeName"]
    second = cluster.get("pv", name)
    second["metadata"] = {"name": "second"}
    second["spec"]["claimRef"] = {"namespace": "default", "name": "second"}
    second["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    guest = user("guest", "cat /data/x", volume=of_claim("second"))
    cluster.apply(second, on("second"), guest)
    assert cluster.ended("guest") == "kept\n"
    before = driver.calls("NodeUnstageVolume")
    cluster.kubectl("delete", "pod", "guest", timeout())
    assert driver.calls("NodeUnstageVolume") == before
    cluster.kubectl("delete", "pod", "twice", timeout())
    assert driver.calls("NodeUnstageVolume") == before + 1
    assert not mounted(cluster)
    cluster.kubectl("delete", "pvc", "shared", "second", timeout())
    cluster.kubectl("delete", "pv", "second", timeout())
    cluster.gone(f"pv/{name}")


def test_a_failing_or_crashed_driver_is_retried_without_data_loss(
    cluster: VolumeCluster, driver: Driver
) -> None:
    for call in ("CreateVolume", "ControllerPublishVolume", "NodeStageVolume"):
        driver.fail(call, "UNAVAILABLE")
    cluster.apply(
        on("hard"), user("hard", "echo x > /data/x; cat /data/x", volume=of_claim("hard"))
    )
    for call in ("CreateVolume", "ControllerPublishVolume", "NodeStageVolume"):
        eventually(lambda call=call: driver.calls(call) >= 2)
        driver.heal(call)
    assert cluster.ended("hard") == "x\n"
    driver.stop()
    cluster.kubectl("delete", "pod", "hard", "--wait=false")
    driver.start()
    cluster.gone("pod/hard")
    cluster.kubectl("delete", "pvc", "hard", timeout())
    eventually(lambda: not driver.volumes())
    assert not mounted(cluster)


def test_a_pod_fails_on_a_node_at_its_volume_limit(cluster: VolumeCluster, driver: Driver) -> None:
    driver.fail("ControllerPublishVolume", "RESOURCE_EXHAUSTED")
    cluster.apply(on("many"), user("many", IDLE, volume=of_claim("many")))
    cluster.reaches("pod", "many", ".status.reason", "VolumeAttachmentLimitExceeded")
    driver.heal("ControllerPublishVolume")
    cluster.kubectl("delete", "pod/many", "pvc/many", timeout())
    eventually(lambda: not driver.volumes())


def test_a_volume_is_expanded_by_the_controller_and_then_the_node(
    cluster: VolumeCluster, driver: Driver
) -> None:
    cluster.apply(on("grow"), user("grow", IDLE, volume=of_claim("grow")))
    cluster.runs("grow")
    name = cluster.get("pvc", "grow")["spec"]["volumeName"]
    patch = '{"spec":{"resources":{"requests":{"storage":"32Mi"}}}}'
    cluster.kubectl("patch", "pvc", "grow", "-p", patch)
    cluster.reaches("pvc", "grow", ".status.capacity.storage", "32Mi")
    record = driver.record(name)
    assert (record["size"], record["grown"]) == (32 << 20, 32 << 20)
    cluster.kubectl("delete", "pod", "grow", timeout())
    cluster.kubectl("delete", "pvc", "grow", timeout())
    eventually(lambda: not driver.volumes())


def test_an_infeasible_expansion_can_be_reverted(cluster: VolumeCluster, driver: Driver) -> None:
    def ask(size: str) -> None:
        patch = {"spec": {"resources": {"requests": {"storage": size}}}}
        cluster.kubectl("patch", "pvc", "large", "-p", json.dumps(patch))

    cluster.apply(on("large"), user("large", IDLE, volume=of_claim("large")))
    cluster.runs("large")
    step = ".status.allocatedResourceStatuses.storage"
    driver.fail("ControllerExpandVolume", "OUT_OF_RANGE")
    ask("2Ti")
    cluster.reaches("pvc", "large", step, "ControllerResizeInfeasible")
    driver.heal("ControllerExpandVolume")
    driver.fail("NodeExpandVolume", "INVALID_ARGUMENT")
    ask("64Mi")
    cluster.reaches("pvc", "large", step, "NodeResizeInfeasible")
    driver.heal("NodeExpandVolume")
    ask("32Mi")
    cluster.reaches("pvc", "large", ".status.capacity.storage", "32Mi")
    assert "allocatedResourceStatuses" not in cluster.get("pvc", "large")["status"]
    cluster.kubectl("delete", "pod/large", "pvc/large", timeout())
    eventually(lambda: not driver.volumes())


def test_volume_attributes_are_set_and_later_modified(
    cluster: VolumeCluster, driver: Driver
) -> None:
    def attributes(name: str, **parameters: str) -> dict[str, Any]:
        head = {"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttributesClass"}
        return {
            **head,
            "metadata": {"name": name},
            "driverName": csi_driver.NAME,
            "parameters": parameters,
        }

    def ask(name: str) -> None:
        patch = {"spec": {"volumeAttributesClassName": name}}
        cluster.kubectl("patch", "pvc", "tuned", "-p", json.dumps(patch))

    head = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass"}
    prefix = "csi.storage.k8s.io/controller-modify-secret"
    parameters = {f"{prefix}-name": "tuning", f"{prefix}-namespace": "default"}
    tuned = {"metadata": {"name": "tuned"}, "provisioner": csi_driver.NAME}
    key = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "tuning"}}
    cluster.apply(head | tuned | {"parameters": parameters}, key | {"stringData": {"key": "t"}})
    cluster.apply(attributes("slow", speed="1"), attributes("odd", colour="red"))
    asked = claim("tuned", storageClassName="tuned", volumeAttributesClassName="slow")
    cluster.apply(asked, user("tuned", IDLE, volume=of_claim("tuned")))
    cluster.runs("tuned")
    volume = cluster.get("pvc", "tuned")["spec"]["volumeName"]
    assert driver.record(volume)["attributes"] == {"speed": "1"}
    ask("odd")
    cluster.reaches("pvc", "tuned", ".status.modifyVolumeStatus.status", "Infeasible")
    ask("fast")
    cluster.reaches("pvc", "tuned", ".status.modifyVolumeStatus.status", "Pending")
    cluster.apply(attributes("fast", speed="9"))
    cluster.reaches("pvc", "tuned", ".status.currentVolumeAttributesClassName", "fast")
    assert driver.record(volume)["attributes"] == {"speed": "9"}
    assert driver.record(volume)["modified_with"] == {"key": "t"}
    assert cluster.get("pv", volume)["spec"]["volumeAttributesClassName"] == "fast"
    status = cluster.get("pvc", "tuned")["status"]
    assert "modifyVolumeStatus" not in status
    assert not status.get("conditions")
    cluster.kubectl("delete", "pod/tuned", "pvc/tuned", timeout())
    eventually(lambda: not driver.volumes())


def test_a_pod_can_use_an_inline_csi_volume(cluster: VolumeCluster, driver: Driver) -> None:
    attributes = {"ephemeral": "yes"}
    inline = {"csi": {"driver": csi_driver.NAME, "volumeAttributes": attributes}}
    cluster.apply(user("inline", "echo x > /data/x; cat /data/x", volume=inline))
    assert cluster.ended("inline") == "x\n"
    told = json.loads((driver.folder / "told").read_text())
    given = json.loads(told["csi.storage.k8s.io/serviceAccount.tokens"])["vault"]
    claims = json.loads(base64.urlsafe_b64decode(given["token"].split(".")[1] + "=="))
    assert (claims["aud"], claims["sub"]) == (["vault"], "system:serviceaccount:default:default")
    cluster.kubectl("delete", "pod", "inline", timeout())
    assert not mounted(cluster)
    assert not os.listdir(driver.folder / "inline")


def test_a_snapshot_is_taken_restored_and_deleted(cluster: VolumeCluster, driver: Driver) -> None:
    kinds = ("volumesnapshotclasses", "volumesnapshotcontents", "volumesnapshots")
    for kind in kinds:
        cluster.eventually_get("crd", f"{kind}.{SNAPSHOT}")
        cluster.kubectl("wait", "--for=condition=Established", f"crd/{kind}.{SNAPSHOT}", timeout())
    write = user("writes", "echo first > /data/x", volume=of_claim("origin"))
    cluster.apply(on("origin"), write)
    cluster.ended("writes")
    head = {"apiVersion": f"{SNAPSHOT}/v1", "metadata": {"name": "snap"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "key-of-snap"}}
    parameters = {
        "csi.storage.k8s.io/snapshotter-secret-name": "key-of-${volumesnapshot.name}",
        "csi.storage.k8s.io/snapshotter-secret-namespace": "${volumesnapshot.namespace}",
    }
    given = {"driver": csi_driver.NAME, "deletionPolicy": "Delete", "parameters": parameters}
    cluster.apply(
        secret | {"stringData": {"key": "x"}},
        head | {"kind": "VolumeSnapshotClass", **given},
        head
        | {
            "kind": "VolumeSnapshot",
            "spec": {
                "volumeSnapshotClassName": "snap",
                "source": {"persistentVolumeClaimName": "origin"},
            },
        },
    )
    cluster.reaches("volumesnapshot", "snap", ".status.readyToUse", "true")
    asked = json.loads((driver.folder / "snapshot").read_text())
    assert asked["secrets"] == {"key": "x"}
    assert asked["parameters"]["csi.storage.k8s.io/volumesnapshot/name"] == "snap"
    # The content is kept for as long as its snapshot exists.
    cluster.kubectl("delete", "volumesnapshotcontents", "--all", "--wait=false")
    cluster.apply(
        user("changes", "echo second > /data/x; echo ok", volume=of_claim("origin")),
    )
    assert cluster.ended("changes") == "ok\n"
    source = {"apiGroup": SNAPSHOT, "kind": "VolumeSnapshot", "name": "snap"}
    cluster.apply(
        on("restored", dataSource=source),
        user("reads", "cat /data/x", volume=of_claim("restored")),
        on("cloned", dataSource={"kind": "PersistentVolumeClaim", "name": "origin"}),
        user("clone", "cat /data/x", volume=of_claim("cloned")),
    )
    assert cluster.ended("reads") == "first\n"
    assert cluster.ended("clone") == "second\n"
    assert os.listdir(driver.folder / "snapshots")
    cluster.kubectl("delete", "volumesnapshot", "snap", timeout())
    assert not os.listdir(driver.folder / "snapshots")
    deleted = json.loads((driver.folder / "deleted-snapshot").read_text())
    assert deleted == {"secrets": {"key": "x"}}
    assert not cluster.get("volumesnapshotcontents")["items"]
    cluster.kubectl("delete", "pod", "writes", "changes", "reads", "clone", timeout())
    cluster.kubectl("delete", "pvc", "origin", "restored", "cloned", timeout())
    eventually(lambda: not driver.volumes())
    assert not mounted(cluster)
