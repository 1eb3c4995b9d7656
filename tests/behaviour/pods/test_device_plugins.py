"""Device plugins on a full node: their devices become allocatable resources."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from device_plugin import DevicePlugin, pod_resources
from node_cluster import IDLE, Cluster, pod
from patience import eventually, output_with

from cluster.kubelet.host import node_agent

pytestmark = pytest.mark.needs("kubectl", "mounts")
RESOURCE = "example.com/gpu"
SHOW = f"echo $DEVICES $OWN; test -e /devices/passwd; echo x > /dev/test0 || exit; {IDLE}"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with pytest.MonkeyPatch.context() as patch:  # The kubelet polls for changes of its devices.
        patch.setattr(node_agent, "_CHANGES_S", 0.2)
        made = Cluster(tmp_path_factory.mktemp("c"))
        yield made
        made.close()


@pytest.fixture
def plugin(cluster: Cluster) -> Iterator[DevicePlugin]:
    made = DevicePlugin(Path(cluster.data_dir), RESOURCE, dict.fromkeys("abc", "Healthy"))
    made.start()
    made.register()
    eventually(lambda: amounts(cluster) == ("3", "3"))
    yield made
    made.stop()
    eventually(lambda: amounts(cluster) == ("3", "0"))


def amounts(cluster: Cluster) -> tuple[Any, Any]:
    status = cluster.get("node", "node-1")["status"]
    return status["capacity"].get(RESOURCE), status["allocatable"].get(RESOURCE)


def user(name: str, amount: int, **spec: Any) -> dict[str, Any]:
    resources = {"limits": {RESOURCE: amount}, "requests": {RESOURCE: amount}}
    env = [{"name": "OWN", "value": "of the pod"}]
    return pod(name, "sh", "-ec", SHOW, container={"resources": resources, "env": env}, **spec)


def test_a_pod_gets_devices_and_keeps_them_when_the_kubelet_starts_again(
    cluster: Cluster, plugin: DevicePlugin
) -> None:
    """Invariant: A device plugin's device is assigned to one pod at a time.

    Implemented in `devices.device_plugins.DevicePlugins.allot`.
    """
    cluster.apply(user("two", 2))
    cluster.wait("two", "condition=Ready")
    assert plugin.calls == [("allocate", ["b", "c"]), ("start", ["b", "c"])]
    logs = output_with(lambda: cluster.kubectl("logs", "two"), "pod")
    assert logs.split() == ["b,c", "of", "the", "pod"]
    told = cluster.get("pod", "two")["status"]["containerStatuses"][0]["allocatedResourcesStatus"]
    devices = [{"resourceID": device, "health": "Healthy"} for device in "bc"]
    assert told == [{"name": RESOURCE, "resources": devices}]
    found = pod_resources(Path(cluster.data_dir))["two/main"].devices
    assert [(each.resource_name, *each.device_ids) for each in found] == [
        (RESOURCE, "b"),
        (RESOURCE, "c"),
    ]

    cluster.restart_kubelet()
    eventually(lambda: amounts(cluster) == ("0", "0"))
    plugin.stop()  # as plugins do when they see a new kubelet.sock
    plugin.tell(dict.fromkeys("abc", "Healthy"))
    plugin.start()
    plugin.register()
    eventually(lambda: amounts(cluster) == ("3", "3"))
    cluster.apply(user("another", 2), user("last", 1))
    cluster.wait("another", "jsonpath={.status.phase}=Failed")
    status = cluster.get("pod", "another")["status"]
    assert status["reason"] == "UnexpectedAdmissionError"
    assert "unavailable for example.com/gpu. Requested: 2, Available: 1" in status["message"]
    cluster.wait("last", "condition=Ready")
    assert eventually(lambda: cluster.kubectl("logs", "last")).startswith("a ")
    cluster.kubectl("delete", "pod", "two", "another", "last")


def test_a_pod_gets_the_devices_of_a_force_deleted_pod_that_is_still_stopping(
    cluster: Cluster, plugin: DevicePlugin
) -> None:
    stubborn = user("stubborn", 3)
    stubborn["spec"]["containers"][0]["command"] = ["sh", "-c", "trap '' TERM; sleep 1000"]
    cluster.apply(stubborn)
    cluster.wait("stubborn", "condition=Ready")
    cluster.kubectl("delete", "pod", "stubborn", "--force")
    cluster.apply(user("successor", 3))
    cluster.wait("successor", "condition=Ready")
    cluster.kubectl("delete", "pod", "successor")


def test_an_unhealthy_device_is_not_allocated(cluster: Cluster, plugin: DevicePlugin) -> None:
    cluster.apply(user("unlucky", 1))
    cluster.wait("unlucky", "condition=Ready")
    plugin.tell({"a": "Healthy", "b": "Healthy", "c": "Unhealthy"})
    eventually(lambda: amounts(cluster) == ("3", "2"))

    def health() -> Any:
        status = cluster.get("pod", "unlucky")["status"]["containerStatuses"][0]
        return status["allocatedResourcesStatus"][0]["resources"]

    eventually(lambda: health() == [{"resourceID": "c", "health": "Unhealthy"}])
    cluster.kubectl("delete", "pod", "unlucky")


def test_a_plugin_with_an_unsupported_version_is_rejected(
    cluster: Cluster, plugin: DevicePlugin
) -> None:
    with pytest.raises(grpc.RpcError, match="'v9' is not supported"):
        plugin.register("v9")
