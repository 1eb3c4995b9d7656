"""Pods that cannot start report the reason at once, and can be deleted."""

from __future__ import annotations

import json
import socket
import subprocess
from collections.abc import Iterator
from typing import Any

import patience
import pytest
from node_cluster import pod
from volume_cluster import VolumeCluster

GRACE_S = 2
TOLD_S, ENDED_S = 5.0, GRACE_S + 5.0
DEVICE = "example.com/device"
pytestmark = pytest.mark.needs("kubectl")


def closed_port() -> str:
    """Return an address on which nothing listens."""
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{listener.getsockname()[1]}"


REGISTRY = closed_port()


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[VolumeCluster]:
    node = {"registries": {REGISTRY: {"plain_http": True}}}
    made = VolumeCluster(tmp_path_factory.mktemp("cluster"), node=node)
    none = {DEVICE: "0"}  # The state left by a device plugin that is gone.
    patch = json.dumps({"status": {"capacity": none, "allocatable": none}})
    made.kubectl("patch", "node", "node-1", "--subresource=status", "-p", patch)
    yield made
    made.close()


def with_volume(**source: Any) -> dict[str, Any]:
    mounts = [{"name": "v", "mountPath": "/data"}]
    return {"container": {"volumeMounts": mounts}, "volumes": [{"name": "v", **source}]}


def with_env(kind: str) -> dict[str, Any]:
    source = {kind: {"name": "missing", "key": "k"}}
    return {"container": {"env": [{"name": "E", "valueFrom": source}]}}


NO_DRIVER = "driver name csi.example.com not found in the list of registered CSI drivers"
NEEDS_DEVICE = {"container": {"resources": {"limits": {DEVICE: "1"}}}}
NO_IMAGE = {"container": {"image": f"{REGISTRY}/app:1"}}
CASES: dict[str, tuple[dict[str, Any], str, str]] = {
    "volume-driver": (
        with_volume(csi={"driver": "csi.example.com"}),
        "FailedMount",
        f'MountVolume.SetUp failed for volume "v" : {NO_DRIVER}',
    ),
    "volume-secret": (
        with_volume(secret={"secretName": "missing"}),
        "FailedMount",
        'MountVolume.SetUp failed for volume "v" : secret "missing" not found',
    ),
    "secret": (with_env("secretKeyRef"), "Failed", 'Error: secret "missing" not found'),
    "config": (with_env("configMapKeyRef"), "Failed", 'Error: configmap "missing" not found'),
    "claim": (
        with_volume(persistentVolumeClaim={"claimName": "missing"}),
        "FailedScheduling",
        'persistentvolumeclaim "missing" not found',
    ),
    "device": (NEEDS_DEVICE, "FailedScheduling", f"Insufficient {DEVICE}"),
    "device-gone": (
        NEEDS_DEVICE | {"nodeName": "node-1"},
        f"OutOf{DEVICE}",
        f"Node didn't have enough resource: {DEVICE}, requested: 1, used: 0, capacity: 0",
    ),
    "image": (NO_IMAGE, "Failed", f'Failed to pull image "{REGISTRY}/app:1"'),
}


def told(cluster: VolumeCluster, name: str, reason: str, text: str) -> bool:
    chosen = f"--field-selector=involvedObject.name={name},reason={reason}"
    events = cluster.get("events", chosen)["items"]
    assert all(event["type"] == "Warning" for event in events)
    return any(text in event["message"] for event in events)


def is_gone(cluster: VolumeCluster, name: str) -> bool:
    command = cluster.command("get", "pod", name, "--ignore-not-found", "-o", "name")
    return subprocess.run(command, capture_output=True, timeout=60).stdout == b""


@pytest.mark.parametrize("name", CASES)
def test_a_pod_that_cannot_start_reports_why_and_can_be_deleted(
    cluster: VolumeCluster, name: str
) -> None:
    """Invariant: A pod that cannot start reports the reason, and can be deleted.

    Implemented in `container_starter.ContainerStarter.start`, `cancellation.StopSignal`. See also
    `test_a_pod_can_be_deleted_while_its_volume_hangs`.
    """
    spec, reason, text = CASES[name]
    made = pod(name, "sleep", "1000", **{"nodeName": "", **spec})
    made["spec"]["terminationGracePeriodSeconds"] = GRACE_S
    cluster.apply(made)
    patience.eventually(lambda: told(cluster, name, reason, text), text, TOLD_S)
    cluster.kubectl("delete", "pod", name, "--wait=false")
    patience.eventually(lambda: is_gone(cluster, name), "the pod goes", ENDED_S)
