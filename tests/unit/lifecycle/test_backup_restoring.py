"""A restored volume goes to a node that can run its pods, which wait until it has all its data."""

from __future__ import annotations

import hashlib
import io
import tarfile
from dataclasses import replace

import pytest
from backup_rig import VOLUMES, Rig, local_volume, node, pod, shared_volume

from cluster.controllers.nodes import taints
from cluster.controllers.storage.provisioner import CLASSES
from cluster.kubelet.volumes.backup import protocol
from cluster.lifecycle.backups import restoring
from cluster.lifecycle.backups.manifest import Manifest, SavedVolume
from cluster.lifecycle.backups.restoring import RestoreRun, Source
from cluster.machinery import local_volumes, meta, shared_volumes, status
from cluster.machinery.meta import Object

ARCHIVE = b"the archive"
SAVED = SavedVolume("", hashlib.sha256(ARCHIVE).hexdigest(), len(ARCHIVE), True, False)
STARTING = [{"key": taints.NOT_READY, "effect": "NoSchedule"}]


class Restores(Rig):
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(monkeypatch)
        self.api.objects["nodes"] = [node("n1", "h1"), node("n2", "h2")]
        self.manifest = Manifest("12345678")

    def add(self, volume: Object, saved: SavedVolume = SAVED) -> None:
        volume["metadata"]["annotations"][local_volumes.AWAITS_RESTORE] = "true"
        self.api.objects[VOLUMES].append(volume)
        snapshot = self.repository.add("one", [], {f"{meta.name(volume)}.tar": ARCHIVE})
        self.manifest.volumes[meta.name(volume)] = replace(saved, snapshot=snapshot)

    def restore(self, source: Source | None = None) -> dict[str, str]:
        """Return the failures."""
        source = source or Source.of_backup(self.repository, self.manifest)
        restore = RestoreRun(self.api, source, self.progress)
        self.run(restore.restore(self.run(restoring.list_unrestored(self.api))))
        return restore.failures

    @property
    def places(self) -> dict[str, str]:
        return {request.handle: name for name, request in self.sent(protocol.Import)}

    @property
    def unrestored(self) -> list[str]:
        return [*map(meta.name, filter(local_volumes.awaits_restore, self.api.objects[VOLUMES]))]


@pytest.fixture
def restores(monkeypatch: pytest.MonkeyPatch) -> Restores:
    return Restores(monkeypatch)


@pytest.mark.parametrize(("is_file_system", "size_bytes"), [(False, 0), (True, 1 << 20)])
def test_a_volume_returns_to_its_former_node(
    restores: Restores, is_file_system: bool, size_bytes: int
) -> None:
    restores.add(local_volume("a", "n2"), replace(SAVED, is_file_system=is_file_system))
    assert restores.restore() == {}
    assert restores.requests == [
        ("n2", protocol.Import("a", "", "12345678", True, size_bytes, len(ARCHIVE))),
        ("n2", protocol.Data(ARCHIVE[:3])),
        ("n2", protocol.Data(ARCHIVE[3:])),
        ("n2", protocol.Done()),
    ]
    assert restores.unrestored == []
    assert "warning" not in [event.kind for event in restores.events]


def test_an_altered_archive_never_becomes_a_volume(restores: Restores) -> None:
    restores.add(local_volume("a", "n1"), replace(SAVED, sha256="0" * 64))
    restores.add(local_volume("b", "n2"))
    assert "differs from the one that was saved" in restores.restore()["default/claim-a"]
    assert restores.sent(protocol.Done) == [("n2", protocol.Done())]
    assert restores.unrestored == ["a"]


def test_only_the_saved_volumes_that_are_still_needed_are_restored(restores: Restores) -> None:
    restores.add(local_volume("deleted", "n1") | {"status": {"phase": "Released"}})
    restores.add(local_volume("unsaved", "n1"))
    del restores.manifest.volumes["unsaved"]
    assert restores.restore() == {}
    assert (restores.requests, restores.events) == ([], [])


def test_a_volume_that_was_not_saved_can_be_filled_with_nothing(restores: Restores) -> None:
    restores.add(local_volume("a", "n1"))
    assert restores.restore(Source.empty(restores.api.objects[VOLUMES])) == {}
    assert restores.requests[0] == ("n1", protocol.Import("a", "", "empty", False, 0, 0))
    [(_, data)] = restores.sent(protocol.Data)
    with tarfile.open(fileobj=io.BytesIO(data.content)) as archive:
        assert archive.getnames() == []


def test_a_retry_does_not_fill_a_volume_that_pods_may_already_use(restores: Restores) -> None:
    def fail_once(_name: str, request: protocol.Message) -> protocol.Message | None:
        if request == protocol.Done() and len(restores.sent(protocol.Done)) == 2:
            return protocol.Failed("busy", is_temporary=True)
        return protocol.Done("owners differ") if request == protocol.Done() else None

    for name in "ab":
        restores.add(local_volume(name, "gone"))
    restores.api.objects["pods"] = [pod("p", "a", "b")]
    restores.respond = fail_once
    assert restores.restore() == {}
    assert [request.handle for _, request in restores.sent(protocol.Import)] == ["a", "b", "b"]
    warnings = [event.text for event in restores.events if event.kind == "warning"]
    assert warnings == ["default/claim-a: owners differ", "default/claim-b: owners differ"]


def test_a_volume_is_released_only_on_the_node_that_has_its_data(restores: Restores) -> None:
    def other_restore(name: str, _request: protocol.Message) -> None:
        if name == "n1":
            restores.api.stored("a")["spec"]["nodeAffinity"] = local_volumes.affinity_to("n2")

    restores.add(local_volume("a", "n1"))
    restores.respond = other_restore
    assert restores.restore() == {}
    assert restores.places == {"a": "n2"}


@pytest.mark.parametrize(("code", "unrestored"), [(409, []), (403, ["a"])])
def test_only_a_conflict_with_another_writer_is_retried(
    restores: Restores, code: int, unrestored: list[str]
) -> None:
    def refuse_once(patch: Object) -> None:
        if "resourceVersion" in patch.get("metadata", {}) and errors:
            raise errors.pop()

    errors = [status.failure(code, "Refused", "refused")]
    restores.add(local_volume("a", "n1"))
    restores.api.before_patch = refuse_once
    assert len(restores.restore()) == len(unrestored)
    assert restores.unrestored == unrestored


def test_volumes_with_a_former_node_choose_first_and_fill_its_capacity(restores: Restores) -> None:
    restores.add(local_volume("a", "gone"))
    restores.add(local_volume("b", "n1"))
    restores.add(local_volume("c", "gone"))
    restores.api.objects["pods"] = [pod(name, name, cpu="3") for name in "abc"]
    failures = restores.restore()
    assert restores.places == {"b": "n1", "a": "n2"}
    assert local_volumes.node_of(restores.api.stored("a")) == "n2"
    assert failures == {
        "default/claim-c": "no node is suitable: n1 has insufficient cpu; n2 has insufficient cpu"
    }


def test_a_pod_that_has_started_during_the_restore_is_counted_once(restores: Restores) -> None:
    def schedule(_name: str, _request: protocol.Message) -> None:
        restores.api.objects["pods"][0]["spec"]["nodeName"] = "n1"

    for name in "ab":
        restores.add(local_volume(name, "n1"))
    restores.api.objects["pods"] = [pod(name, name, cpu="2") for name in "ab"]
    restores.respond = schedule
    restores.restore()
    assert restores.places == {"a": "n1", "b": "n1"}


def test_local_volumes_follow_the_shared_volume_of_their_pods_to_its_host(
    restores: Restores,
) -> None:
    restores.api.objects["nodes"] = [node("n0"), node("n1", "h1"), node("n2", "h2")]
    restores.api.objects["nodes"].append(node("n3", "h1", cpu="3"))
    restores.add(shared_volume("s", "gone"))
    for name in "ab":
        restores.add(local_volume(name, "n2"))
    restores.api.objects["pods"] = [pod(name, name, "s", cpu="3") for name in "ab"]
    assert restores.restore() == {}
    assert restores.places == {"s": "n1", "a": "n1", "b": "n3"}
    assert restores.requests[0][1].directory_id == "h1"
    shared = restores.api.stored("s")
    assert shared_volumes.location_of(shared).directory_id == "h1"
    assert shared_volumes.creator_of(shared) == "n1"


def with_labels(each: Object, labels: dict[str, str]) -> Object:
    each["metadata"]["labels"] |= labels
    return each


@pytest.mark.parametrize(
    "worse",
    [
        pytest.param(node("n1", cpu="2"), id="smaller"),
        pytest.param(node("n1", taints=[{"key": "a", "effect": "PreferNoSchedule"}]), id="tainted"),
        pytest.param(with_labels(node("n1"), {"ray.io/market-type": "spot"}), id="spot"),
        pytest.param(with_labels(node("n1"), {"zone": "forbidden"}), id="outside the class"),
        pytest.param(node("n1") | {"metadata": {"name": "n1"}}, id="older release"),
    ],
)
def test_a_volume_without_its_former_node_gets_the_best_other_one(
    restores: Restores, monkeypatch: pytest.MonkeyPatch, worse: Object
) -> None:
    def storage_class(name: str, zone: str) -> Object:
        term = {"key": "zone", "operator": "NotIn", "values": [zone]}
        return {
            "metadata": {"name": name},
            "allowedTopologies": [{"matchLabelExpressions": [term]}],
        }

    monkeypatch.setattr(restoring, "_NODES_S", -1)
    restores.api.objects["nodes"] = [worse, with_labels(node("n2"), {"zone": "good"})]
    restores.api.objects[CLASSES] = [storage_class("own", "forbidden"), storage_class("x", "good")]
    restores.add(local_volume("a", "gone", storageClassName="own"))
    restores.restore()
    assert restores.places == {"a": "n2"}


@pytest.mark.parametrize(
    "starting", [node("n2", taints=STARTING), node("n2") | {"metadata": {"name": "n2"}}]
)
def test_a_restore_waits_for_starting_nodes_but_not_for_dead_ones(
    restores: Restores, starting: Object
) -> None:
    def advance(resource: str) -> None:
        if resource == "nodes":
            restores.api.objects["nodes"] = [node("n1"), dead, next(states)]

    dead = node("n3", ready="False", taints=STARTING)
    states = iter([starting, starting, node("n2"), node("n2")])
    restores.api.before_list = advance
    restores.add(local_volume("a", "n2"))
    restores.api.objects["pods"] = [pod("p", "a")]
    restores.restore()
    assert restores.places == {"a": "n2"}


def test_a_shared_volume_goes_to_a_host_that_can_run_its_pods(restores: Restores) -> None:
    restores.add(shared_volume("s", "gone"))
    restores.api.objects["pods"] = [pod("p", "s", nodeSelector={local_volumes.HOSTNAME: "n2"})]
    restores.restore()
    assert restores.places == {"s": "n2"}
