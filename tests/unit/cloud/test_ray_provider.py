from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from dataclasses import replace
from typing import Any, TypeVar

import pytest

from actors.placement import Machine
from actors.seams import system_seams
from actors.seams.hosts import Survey
from cluster.cloud.controllers.services import FINALIZER
from cluster.cloud.interface import CloudError
from cluster.cloud.providers.ray import joining
from cluster.cloud.providers.ray.hosts import Hosts
from cluster.cloud.providers.ray.instances import RayInstances

T = TypeVar("T")
LABELS = {
    "ray.io/node-id": "id1", "ray.io/availability-zone": "z1", "ray.io/availability-region": "r1",
    "ray.io/node-group": "gpu-workers", "ray.io/accelerator-type": "L4", "host": "a",
}  # fmt: skip
A = Machine("192.0.2.1", "a", "id1", {"GPU": 1.0}, LABELS)
B = Machine("192.0.2.2", "", "id2", {})


def run(work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run(work)


class FixedHosts:
    def __init__(self, live: list[Machine]) -> None:
        self.live = live
        self.surveys = 0

    async def survey(self) -> Survey:
        self.surveys += 1
        return Survey(self.live)


def instances_of(live: list[Machine], placed: dict[str, Machine], **options: bool) -> RayInstances:
    return RayInstances(replace(system_seams(), hosts=FixedHosts(live)), placed, **options)


def node(name: str, provider_id: str = "", ip: str = "") -> dict[str, Any]:
    annotations = {"alpha.kubernetes.io/provided-node-ip": ip} if ip else {}
    metadata = {"name": name, "annotations": annotations}
    return {"metadata": metadata, "spec": {"providerID": provider_id}}


def test_a_node_gets_the_metadata_of_its_ray_host() -> None:
    found = run(instances_of([A, B], {"n1": A}).metadata(node("n1", ip="10.0.0.1")))
    assert found is not None
    assert found.provider_id == "ray://id1"
    assert (found.instance_type, found.zone, found.region) == ("gpu-workers", "z1", "r1")
    assert found.labels == {"ray.io/accelerator-type": "L4", "host": "a"}
    assert [(each["type"], each["address"]) for each in found.addresses] == [
        ("InternalIP", "10.0.0.1"),
        ("ExternalIP", "192.0.2.1"),
    ]


def test_nodes_share_a_listing_unless_it_lacks_their_host(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = FixedHosts([A])
    seams = replace(system_seams(), hosts=hosts)
    monkeypatch.setattr(type(seams.clock), "now", lambda _: 0.0)
    instances = RayInstances(seams, {})
    assert [run(instances.of(node("n1", "ray://id1"))) for _ in range(5)] == [A] * 5
    assert hosts.surveys == 1
    hosts.live = [A, B]
    assert run(instances.exists(node("n2", "ray://id2")))


def test_a_host_is_recognized_after_a_ray_restart() -> None:
    returned = Machine("192.0.2.1", "a", "id9", {})
    instances = instances_of([returned], {"n1": A})
    assert run(instances.of(node("n1", "ray://id1"))) == returned


def test_a_lost_labelled_host_is_expected_back_and_others_are_gone() -> None:
    instances = instances_of([], {"n1": A, "n2": B})
    assert run(instances.exists(node("n1", "ray://id1")))
    assert run(instances.is_shut_down(node("n1", "ray://id1")))
    assert not run(instances.exists(node("n2", "ray://id2")))


def test_with_one_node_per_host_a_lost_host_is_gone_regardless_of_labels() -> None:
    instances = instances_of([], {"n1": A}, come_back=False)
    assert not run(instances.exists(node("n1", "ray://id1")))


def test_a_host_without_a_node_gets_one_even_with_a_new_id() -> None:
    """Invariant: With `--nodes auto`, each host has one node, which keeps its name when the host
    returns.

    Implemented in `joining.MachineNodes`.
    """
    again = Machine(A.address, "", "id9", {})
    assert joining.without_node([again, B], [A.pin]) == [B]


def test_a_node_keeps_its_name_for_a_day_while_its_host_is_down() -> None:
    entry = {"phase": "away", "kind": "node"}
    picture = {"node-1": entry, "store-1": entry | {"kind": "store"}, "node-2": entry}
    known = joining.Away()
    assert known.lost(joining.away(picture), 0.0) == []
    del picture["node-2"]  # it returned, and leaves again later
    assert known.lost(joining.away(picture), joining.RETURN_S) == []
    picture["node-2"] = entry
    assert known.lost(joining.away(picture), joining.RETURN_S + 1) == ["node-1"]


def test_nodes_without_a_ray_host_are_ignored() -> None:
    instances = instances_of([], {})
    assert run(instances.exists(node("sim-1")))
    assert not run(instances.is_shut_down(node("sim-1")))


def service(uid: str, port: int, address: str = "") -> dict[str, Any]:
    ingress = [{"ip": address}] if address else []
    return {
        "metadata": {"name": uid, "namespace": "default", "uid": uid, "finalizers": [FINALIZER]},
        "spec": {"type": "LoadBalancer", "ports": [{"port": port}]},
        "status": {"loadBalancer": {"ingress": ingress}},
    }


def test_services_are_exposed_on_all_hosts_with_nodes() -> None:
    hosts = Hosts(instances_of([A, B], {"n1": A, "n2": B, "n3": B}), list)
    nodes = [node("n1"), node("n2"), node("n3")]
    ingress = run(hosts.ensure(service("a", 80), nodes))
    assert [entry["ip"] for entry in ingress] == ["192.0.2.1", "192.0.2.2"]


def test_a_host_port_belongs_to_one_service_at_a_time() -> None:
    old, new, other = service("old", 80, "192.0.2.1"), service("new", 80), service("other", 443)
    listed = [old, new, other]
    hosts = Hosts(instances_of([A], {"n1": A}), lambda: listed)
    with pytest.raises(CloudError, match=r"port 80 \(TCP\) of the hosts is in use by default/old"):
        run(hosts.ensure(new, [node("n1")]))
    assert run(hosts.ensure(other, [node("n1")]))
    listed.remove(old)
    assert run(hosts.ensure(new, [node("n1")]))
    assert run(hosts.get(new)) is not None, "though its status does not show it yet"
    run(hosts.ensure_deleted(new))
    assert run(hosts.get(new)) is None
