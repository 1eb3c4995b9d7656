"""The calls that CSI node drivers receive for a volume, and when they are repeated."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from cluster.csi import csi_pb2 as pb
from cluster.kubelet.host.node_paths import NodePaths
from cluster.kubelet.volumes.manager import NotMounted, VolumeManager
from cluster.kubelet.volumes.plugins.csi import Csi
from cluster.kubelet.volumes.plugins.csi_facts import CsiFacts

Object = dict[str, Any]

PUBLISH = "NodePublishVolumeRequest"


class Driver:
    """A fake driver that accepts and records every call."""

    name = "d.example"

    def __init__(self, *capabilities: int, seen: Callable[[str], str] = str) -> None:
        self.able, self.seen = capabilities, seen
        self.asked: list[Any] = []

    async def node_can(self, capability: int) -> bool:
        return capability in self.able

    async def call(self, request: Any) -> Any:
        self.asked.append(request)

    def published(self) -> list[Any]:
        return [each for each in self.asked if type(each).__name__ == PUBLISH]


class Tokens:
    async def get(self, pod: Object, name: str) -> Object:
        return {"status": {"token": name, "expirationTimestamp": "2026-01-01T00:00:00Z"}}

    def forget(self, uid: str) -> None:
        return None


def manager(folder: Path, driver: Driver, **spec: Any) -> VolumeManager:
    """Return the volume manager of a node with this driver, whose CSIDriver has `spec`."""
    known = {"volumeLifecycleModes": ["Ephemeral"], **spec}
    objects = SimpleNamespace(has_synced=True, get=lambda _name: {"spec": known})
    facts = CsiFacts(cast(Any, None), cast(Any, objects), cast(Any, Tokens()))
    drivers = SimpleNamespace(get=lambda name: driver if name == driver.name else None)
    plugin = Csi(str(folder), cast(Any, None), cast(Any, drivers), facts, dict)
    return VolumeManager(str(folder), {}, [plugin])


def pod(**spec: Any) -> Object:
    volume = {"name": "v", "csi": {"driver": Driver.name, "volumeAttributes": {"a": "b"}}}
    metadata = {"name": "p", "namespace": "ns", "uid": "u"}
    return {"metadata": metadata, "spec": {"volumes": [volume], "containers": [], **spec}}


def test_a_driver_gets_the_tokens_that_it_asks_for_as_attributes_or_as_secrets(
    tmp_path: Path,
) -> None:
    wanted = [{"audience": "vault", "expirationSeconds": 900}, {"audience": ""}]
    expected = {
        audience: {"token": name, "expirationTimestamp": "2026-01-01T00:00:00Z"}
        for audience, name in (("vault", "900 vault"), ("", "3600 "))
    }
    for secretly in (False, True):
        driver = Driver()
        more = {"tokenRequests": wanted, "serviceAccountTokenInSecrets": secretly}
        asyncio.run(manager(tmp_path / str(secretly), driver, **more).set_up(pod(), {}))
        (request,) = driver.published()
        where, other = request.volume_context, request.secrets
        where, other = (other, where) if secretly else (where, other)
        assert json.loads(where["csi.storage.k8s.io/serviceAccount.tokens"]) == expected
        assert "csi.storage.k8s.io/serviceAccount.tokens" not in other
        assert request.volume_context["a"] == "b"


@pytest.mark.parametrize("again", [False, True])
def test_only_drivers_that_ask_for_it_publish_a_volume_again(tmp_path: Path, again: bool) -> None:
    async def test() -> int:
        driver = Driver()
        volumes = manager(tmp_path, driver, requiresRepublish=again)
        for _ in range(3):
            await volumes.set_up(pod(), {})
            volumes.look_again("u")
        return len(driver.published())

    assert asyncio.run(test()) == (3 if again else 1)


def test_a_capable_driver_applies_the_fs_group(tmp_path: Path) -> None:
    driver = Driver(pb.NodeServiceCapability.RPC.VOLUME_MOUNT_GROUP)
    grouped = pod(securityContext={"fsGroup": 4321})
    asyncio.run(manager(tmp_path, driver, fsGroupPolicy="File").set_up(grouped, {}))
    (request,) = driver.published()
    assert request.volume_capability.mount.volume_mount_group == "4321"


def test_a_driver_in_a_pod_gets_paths_in_its_own_mount_namespace(tmp_path: Path) -> None:
    driver = Driver(seen=NodePaths(str(tmp_path)).in_pods)
    asyncio.run(manager(tmp_path, driver).set_up(pod(), {}))
    (request,) = driver.published()
    assert request.target_path.startswith("/var/lib/kubelet/pods/u/volumes/")


def test_a_persistent_only_driver_rejects_inline_volumes(tmp_path: Path) -> None:
    volumes = manager(tmp_path, Driver(), volumeLifecycleModes=["Persistent"])
    with pytest.raises(NotMounted, match="not supported by driver"):
        asyncio.run(volumes.set_up(pod(), {}))
