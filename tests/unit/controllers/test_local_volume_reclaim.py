"""A claim or a local volume is deleted only when nothing needs it, and then completely."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from typing import Any
from unittest import mock

import pytest
from backup_rig import local_volume, node

from cluster.client import ClientError
from cluster.controllers.framework import Context, Result
from cluster.controllers.storage import local_volumes as provisioning
from cluster.controllers.storage import volume_protection as protection
from cluster.controllers.storage.local_volumes import LocalVolumeProvisioner
from cluster.controllers.storage.provisioner import CLASSES, ProvisioningError
from cluster.controllers.storage.volume_protection import CLAIMS, VOLUMES
from cluster.machinery import local_volumes, meta, status, volume_moves
from cluster.machinery.local_volumes import HELD, RELEASED
from cluster.machinery.meta import Object
from cluster.machinery.volume_moves import Move, Phase

CREATED = "2026-01-01T00:00:00Z"
TERMINATING = {"deletionTimestamp": CREATED}


class Cache:
    """The objects of one informer. Every object is in every index."""

    def __init__(self) -> None:
        self.objects: list[Object] = []

    def get(self, key: str) -> Object | None:
        return next((each for each in self.objects if meta.key(each) == key), None)

    def list(self, *_index: str) -> list[Object]:
        return self.objects

    by_index = list


def context_with(objects: dict[str, list[Object]]) -> Any:
    caches: dict[str, Cache] = defaultdict(Cache)
    for resource, items in objects.items():
        caches[resource].objects = items
    informers = mock.Mock(of=caches.__getitem__, indexed=lambda resource, *_: caches[resource])
    client = mock.AsyncMock()
    client.list.side_effect = lambda resource, *_, **__: {"items": caches[resource].objects}
    seams = mock.Mock(clock=mock.Mock(sleep=mock.AsyncMock()))
    return Context(client, seams, informers, {"default_storage_class": True})


def claim(metadata: Object | None = None, **spec: Any) -> Object:
    usual = {"name": "p-v", "namespace": "n", "uid": "claim", "creationTimestamp": CREATED}
    resources = {"requests": {"storage": "1Gi"}}
    return {"metadata": usual | (metadata or {}), "spec": {"resources": resources} | spec}


def pod(source: Object, on: str = "n1", **metadata: Any) -> Object:
    metadata = {"name": "p", "namespace": "n", "uid": "pod"} | metadata
    return {"metadata": metadata, "spec": {"nodeName": on, "volumes": [{"name": "v", **source}]}}


NAMED = {"persistentVolumeClaim": {"claimName": "p-v"}}
EPHEMERAL = {"ephemeral": {"volumeClaimTemplate": {}}}
OWNED = {"ownerReferences": [{"kind": "Pod", "uid": "pod", "controller": True}]}


@pytest.mark.parametrize("is_cached", [True, False])
@pytest.mark.parametrize(
    ("user", "is_kept"),
    [
        pytest.param(pod(NAMED), True, id="named"),
        pytest.param(pod(NAMED, deletionGracePeriodSeconds=0), True, id="named by a stopped pod"),
        pytest.param(pod(NAMED, on=""), False, id="unscheduled"),
        pytest.param(pod(EPHEMERAL), True, id="ephemeral"),
        pytest.param(pod(EPHEMERAL, deletionGracePeriodSeconds=1), True, id="of a stopping pod"),
        pytest.param(pod(EPHEMERAL, deletionGracePeriodSeconds=0), False, id="of a stopped pod"),
        pytest.param(pod(EPHEMERAL, uid="namesake"), False, id="of an earlier pod"),
    ],
)
def test_a_deleted_claim_stays_while_a_pod_may_use_it(
    user: Object, is_kept: bool, is_cached: bool
) -> None:
    deleted = claim(TERMINATING | OWNED | {"finalizers": [protection.CLAIM_FINALIZER]})
    context = context_with({CLAIMS: [deleted], "pods": [user] if is_cached else []})
    context.client.list.side_effect = [{"items": [user]}]
    asyncio.run(protection.ClaimProtection(context).reconcile("n/p-v"))
    assert context.client.update.called != is_kept


@pytest.mark.parametrize(("phase", "is_kept"), [("Bound", True), ("Released", False)])
def test_a_deleted_volume_stays_while_it_is_bound(phase: str, is_kept: bool) -> None:
    volume = local_volume("a", "n1") | {"status": {"phase": phase}}
    volume["metadata"] |= TERMINATING | {"finalizers": [protection.VOLUME_FINALIZER]}
    context = context_with({VOLUMES: [volume]})
    asyncio.run(protection.VolumeProtection(context).reconcile("a"))
    assert context.client.update.called != is_kept


@pytest.mark.parametrize(
    "reference",
    [
        {"currentVolumeAttributesClassName": "fast"},
        {"modifyVolumeStatus": {"targetVolumeAttributesClassName": "fast"}},
    ],
)
def test_a_deleted_attributes_class_stays_while_a_status_names_it(reference: Object) -> None:
    metadata = TERMINATING | {"name": "fast", "finalizers": [protection.ATTRIBUTES_FINALIZER]}
    user = claim() | {"status": reference}
    context = context_with({protection.ATTRIBUTES: [{"metadata": metadata}], CLAIMS: [user]})
    asyncio.run(protection.AttributesClassProtection(context).reconcile("fast"))
    context.client.update.assert_not_called()


@pytest.mark.parametrize(("uid", "is_found"), [("claim", True), ("earlier", False)])
def test_a_volume_does_not_belong_to_a_later_claim_of_the_same_name(
    uid: str, is_found: bool
) -> None:
    volume = local_volume("a", "n1", claimRef={"namespace": "n", "name": "p-v", "uid": uid})
    claims = context_with({CLAIMS: [claim()]}).informers.of(CLAIMS)
    assert protection.claim_of(volume, claims) == (claim() if is_found else None)


@pytest.mark.parametrize(("metadata", "count"), [({}, 1), (OWNED, 0)])
def test_an_ephemeral_volume_does_not_outlast_its_pod(metadata: Object, count: int) -> None:
    objects = {CLAIMS: [claim(metadata, volumeName="a")], VOLUMES: [local_volume("a", "n1")]}
    informers = context_with(objects).informers
    assert len(protection.lasting_volumes_of(pod(NAMED), informers)) == count


def holder(held: str, released: str) -> Object:
    each = node("n1")
    each["metadata"]["annotations"] |= {HELD: held, RELEASED: released}
    each["metadata"]["resourceVersion"] = "7"
    return each


def with_move(move: Move) -> Object:
    volume = local_volume("a", "n1")
    volume["metadata"]["annotations"][volume_moves.MOVE] = volume_moves.encode(move)
    return volume


@pytest.mark.parametrize(
    ("held", "released", "is_deleted", "requests"),
    [
        pytest.param("a,b", "b", False, ["a,b"], id="the node is asked"),
        pytest.param("a,b", "a", False, [], id="the node has yet to delete it"),
        pytest.param("b", "a,b", True, ["b"], id="the node has deleted it"),
        pytest.param("b", "a", True, [None], id="the last request is removed"),
        pytest.param("b", "", True, [], id="no pod has used it"),
    ],
)
def test_a_volume_counts_as_deleted_once_its_node_no_longer_holds_it(
    held: str, released: str, is_deleted: bool, requests: list[str | None]
) -> None:
    context = context_with({"nodes": [holder(held, released)]})
    provisioner = LocalVolumeProvisioner(context)
    assert asyncio.run(provisioner.unmake(local_volume("a", "n1"))) is is_deleted
    assert [call.args[2]["metadata"] for call in context.client.patch.mock_calls] == [
        {"annotations": {RELEASED: text}, "resourceVersion": "7"} for text in requests
    ]


@pytest.mark.parametrize(
    ("move", "is_deleted"),
    [
        pytest.param(Move(Phase.COPYING), False, id="it is moving"),
        pytest.param(Move(Phase.MOVED, stale_copies={"n2": "m1"}), False, id="a copy remains"),
        pytest.param(Move(Phase.MOVED, stale_copies={"gone": "m1"}), True, id="its node is gone"),
    ],
)
def test_a_volume_stays_until_its_other_copies_are_deleted(move: Move, is_deleted: bool) -> None:
    provisioner = LocalVolumeProvisioner(context_with({"nodes": [node("n2")]}))
    assert asyncio.run(provisioner.unmake(with_move(move))) is is_deleted


def test_a_change_of_a_node_continues_the_deletions_that_wait_for_it() -> None:
    volumes = [with_move(Move(stale_copies={"n2": "m1"})), local_volume("other", "n3")]
    for volume in volumes:
        volume["metadata"] |= TERMINATING
    context = context_with({VOLUMES: [*volumes, local_volume("alive", "n2")]})
    provisioner = LocalVolumeProvisioner(context)
    assert provisioner._keys_of_node(node("n2")) == ["volume:a"]
    assert sorted(provisioner._keys_of_node(holder("", "b"))) == ["volume:a", "volume:b"]


def provision(nodes: list[Object], selected: str = "", own: Object | None = None, **fields: Any):
    provisioner = LocalVolumeProvisioner(context_with({"nodes": nodes}))
    return asyncio.run(provisioner.make("pvc-1", own or claim(), fields, selected))


@pytest.mark.parametrize("field", ["dataSource", "dataSourceRef", "selector"])
def test_a_claim_that_expects_data_does_not_get_an_empty_volume(field: str) -> None:
    with pytest.raises(ProvisioningError) as refusal:
        provision([node("n1")], own=claim(**{field: {"name": "snapshot"}}))
    assert refusal.value.reschedule


ONLY_N2 = [{"matchLabelExpressions": [{"key": local_volumes.HOSTNAME, "values": ["n2"]}]}]


@pytest.mark.parametrize("selected", ["n1", "gone"])
def test_the_scheduler_chooses_again_if_its_node_cannot_have_the_volume(selected: str) -> None:
    with pytest.raises(ProvisioningError) as refusal:
        provision([node("n1"), node("n2")], selected, allowedTopologies=ONLY_N2)
    assert refusal.value.reschedule


@pytest.mark.parametrize(
    "unsuitable",
    [
        node("n1"),
        node("n2", ready="False"),
        node("n2", unschedulable=True),
        node("n2", taints=[{"effect": "NoSchedule"}]),
    ],
)
def test_a_volume_is_not_created_where_no_pod_could_use_it(unsuitable: Object) -> None:
    with pytest.raises(ProvisioningError, match="no node is ready"):
        provision([unsuitable], allowedTopologies=ONLY_N2)


@pytest.mark.parametrize("selected", ["", "n2"])
def test_a_volume_has_its_node_and_the_size_limit_of_its_class(selected: str) -> None:
    parameters = {local_volumes.SIZE_LIMIT: "off", "other": "x"}
    nodes = [node("n1"), node("n2")]
    volume = provision(nodes, selected, allowedTopologies=ONLY_N2, parameters=parameters)
    assert volume.node_affinity == local_volumes.affinity_to("n2")
    assert volume.source["csi"]["volumeAttributes"] == {local_volumes.SIZE_LIMIT: "off"}


@pytest.mark.parametrize(
    ("error", "is_retried"),
    [
        (ClientError("no connection"), True),
        (status.failure(500, "InternalError", ""), True),
        (status.failure(403, "Forbidden", ""), True),
        (status.failure(409, "AlreadyExists", ""), False),
    ],
)
def test_the_default_class_is_created_despite_temporary_errors(
    error: Exception, is_retried: bool
) -> None:
    context = context_with({})
    context.client.create.side_effect = [None, error, None]
    asyncio.run(LocalVolumeProvisioner(context).background())
    driver, *classes = (call.args[1] for call in context.client.create.mock_calls)
    assert driver["spec"]["attachRequired"] is False
    assert [each["allowVolumeExpansion"] for each in classes] == [True] * (1 + is_retried)
    assert context.seams.clock.sleep.called == is_retried


def test_the_class_standard_waits_for_the_users_own_objects() -> None:
    def reconcile(age_s: float, objects: dict[str, list[Object]]) -> tuple[Result | None, bool]:
        context = context_with({CLAIMS: [claim(storageClassName="standard")]} | objects)
        context.seams.clock.wall.return_value = meta.parse_time(CREATED) + age_s
        result = asyncio.run(LocalVolumeProvisioner(context).reconcile("n/p-v"))
        return result, context.client.create.called

    late_s = provisioning.STANDARD_AFTER_S
    assert reconcile(4, {}) == (Result(late_s - 4), False)
    assert reconcile(late_s, {}) == (None, True)
    assert reconcile(late_s, {CLASSES: [{"metadata": {"name": "standard"}}]}) == (None, False)
    own_volume = local_volume("a", "n1", storageClassName="standard")
    assert reconcile(late_s, {VOLUMES: [own_volume]}) == (None, False)


def test_a_new_claim_is_protected_without_a_list_of_all_pods() -> None:
    context = context_with({CLAIMS: [claim()]})
    asyncio.run(protection.ClaimProtection(context).reconcile("n/p-v"))
    assert meta.finalizers(context.client.update.call_args.args[1]) == [protection.CLAIM_FINALIZER]
    context.client.list.assert_not_called()


@pytest.mark.parametrize(("mode", "is_local"), [("ReadWriteOnce", True), ("ReadWriteMany", False)])
def test_a_claim_for_several_nodes_gets_no_volume_of_one_node(mode: str, is_local: bool) -> None:
    provisioner = LocalVolumeProvisioner(context_with({}))
    assert provisioner.provisions(local_volumes.PROVISIONER, claim(accessModes=[mode])) is is_local
