"""An API, kubelets and a repository in memory, for the decisions of backups and restores."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import os
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from actors.simulation.loop import VirtualLoop
from cluster.kubelet.volumes.backup import protocol
from cluster.lifecycle.backups import node_session
from cluster.lifecycle.backups.node_session import NodeSession
from cluster.lifecycle.backups.restic import Snapshot
from cluster.lifecycle.progress import Event, Progress
from cluster.machinery import local_volumes, meta, shared_volumes, volume_moves
from cluster.machinery.meta import Object

VOLUMES = "persistentvolumes"


def node(name: str, host: str = "", *, cpu: str = "4", ready: str = "True", **spec: Any) -> Object:
    labels = {local_volumes.HOSTNAME: name, shared_volumes.HOST_LABEL: host}
    metadata = {"name": name, "labels": labels, "annotations": {volume_moves.REPORTS: "{}"}}
    conditions = [{"type": "Ready", "status": ready}]
    status = {"allocatable": {"cpu": cpu, "pods": "110"}, "conditions": conditions}
    return {"metadata": metadata, "spec": spec, "status": status}


def local_volume(name: str, on: str, **spec: Any) -> Object:
    usual = {
        "csi": {"driver": local_volumes.DRIVER, "volumeHandle": name},
        "claimRef": {"namespace": "default", "name": f"claim-{name}"},
        "capacity": {"storage": "1Mi"},
        "nodeAffinity": local_volumes.affinity_to(on),
        "persistentVolumeReclaimPolicy": "Delete",
    }
    metadata = {"name": name, "annotations": {}, "resourceVersion": "1"}
    return {"metadata": metadata, "spec": usual | spec, "status": {"phase": "Bound"}}


def shared_volume(name: str, host: str) -> Object:
    affinity = {"required": {"nodeSelectorTerms": [shared_volumes.host_term(host)]}}
    csi = {"driver": shared_volumes.DRIVER, "volumeHandle": name}
    return local_volume(name, "", csi=csi, nodeAffinity=affinity)


def pod(name: str, *used: str, cpu: str = "1", **spec: Any) -> Object:
    sources = [{"persistentVolumeClaim": {"claimName": f"claim-{each}"}} for each in used]
    container = {"resources": {"requests": {"cpu": cpu}}}
    metadata = {"name": name, "namespace": "default"}
    return {"metadata": metadata, "spec": {"containers": [container], "volumes": sources} | spec}


class Api:
    def __init__(self) -> None:
        self.objects: dict[str, list[Object]] = defaultdict(list)
        self.before_list: Callable[[str], None] = lambda _resource: None
        self.before_patch: Callable[[Object], None] = lambda _patch: None

    def stored(self, name: str) -> Object:
        return next(each for each in self.objects[VOLUMES] if meta.name(each) == name)

    async def list(self, resource: str, **_options: str) -> Object:
        self.before_list(resource)
        return {"items": copy.deepcopy(self.objects[resource])}

    async def find(self, resource: str, name: str) -> Object | None:
        items = (await self.list(resource))["items"]
        return next((each for each in items if meta.name(each) == name), None)

    get = find

    async def patch(self, _resource: str, name: str, patch: Object) -> None:
        self.before_patch(patch)
        volume = self.stored(name)
        volume["spec"] |= patch.get("spec", {})
        annotations = volume["metadata"]["annotations"]
        annotations |= patch.get("metadata", {}).get("annotations", {})
        volume["metadata"]["annotations"] = {k: v for k, v in annotations.items() if v is not None}


class Repository:
    location = "memory"

    def __init__(self) -> None:
        self.snapshots: list[Snapshot] = []
        self.files: dict[tuple[str, str], bytes] = {}
        self.deletions: list[str] = []

    def add(self, host: str, tags: Sequence[str], files: dict[str, bytes]) -> str:
        snapshot_id = f"{len(self.snapshots):08x}"
        pairs = dict(tag.partition("=")[::2] for tag in tags)
        self.snapshots.append(Snapshot(snapshot_id, datetime.now(UTC), host, pairs))
        self.files |= {(snapshot_id, name): content for name, content in files.items()}
        return snapshot_id

    async def check(self) -> None:
        pass

    async def list_snapshots(self, tag: str) -> list[Snapshot]:
        return [each for each in self.snapshots if tag in each.tags]

    async def save_files(self, directory: str, host: str, tags: Sequence[str]) -> None:
        self.add(host, tags, {n: Path(directory, n).read_bytes() for n in os.listdir(directory)})

    async def save_stream(
        self, name: str, pieces: AsyncIterator[bytes], host: str, tags: Sequence[str]
    ) -> str:
        return self.add(host, tags, {name: b"".join([piece async for piece in pieces])})

    async def read_file(self, snapshot: str, name: str) -> AsyncIterator[bytes]:
        content = self.files[snapshot, name]
        yield content[:3]
        yield content[3:]

    async def forget(self, snapshot_ids: Sequence[str]) -> None:
        self.deletions += snapshot_ids

    async def prune(self) -> None:
        self.deletions.append("prune")


class Kubelet:
    """One connection to a node. A volume's archive is the text `HANDLE on NODE`."""

    def __init__(self, rig: Rig, name: str) -> None:
        self._rig = rig
        self._name = name
        self._responses: asyncio.Queue[protocol.Message] = asyncio.Queue()

    async def send(self, message: protocol.Message) -> None:
        self._rig.requests.append((self._name, message))
        response = self._rig.respond(self._name, message)
        if isinstance(message, protocol.Export):
            self._responses.put_nowait(protocol.Data(message.handle.encode()))
            self._responses.put_nowait(protocol.Data(f" on {self._name}".encode()))
            response = response or protocol.Layout(has_single_id=False, is_file_system=True)
        if response or not isinstance(message, protocol.Import | protocol.Data):
            self._responses.put_nowait(response or protocol.Done())

    async def receive(self) -> protocol.Message:
        return await self._responses.get()


class Rig:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.api = Api()
        self.repository = Repository()
        self.requests: list[tuple[str, protocol.Message]] = []
        self.respond: Callable[[str, protocol.Message], Any] = lambda _node, _request: None
        """Returns a node's response if that is not the usual one."""
        self.events: list[Event] = []
        self.progress = Progress(self.events.append)
        monkeypatch.setattr(node_session, "connect", self._connect)

    @contextlib.asynccontextmanager
    async def _connect(self, _client: object, name: str) -> AsyncIterator[NodeSession]:
        yield NodeSession(name, Kubelet(self, name))

    def sent(self, kind: type) -> list[tuple[str, Any]]:
        return [(name, each) for name, each in self.requests if isinstance(each, kind)]

    def run(self, work: Any) -> Any:
        """Run in virtual time, so that retries do not wait."""
        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            return runner.run(work)
