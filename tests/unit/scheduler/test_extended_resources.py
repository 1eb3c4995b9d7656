"""Extended resources that nodes provide as devices: who fits, and what the claim says."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from scheduling_objects import columns_of, decide, feasible_nodes, node, pod
from test_dynamic_resources import CLAIM, CLASS, SLICES, claim, request, user, world

from cluster.machinery import resources, status
from cluster.scheduler.devices.extended_resources import device_class, requests_and_mappings
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins import claim_writes
from cluster.scheduler.plugins.claim_writes import binding
from cluster.scheduler.plugins.dynamic_resources import DynamicResources

GPU = "example.com/gpu"
NAMED = {**CLASS, "spec": {**CLASS["spec"], "extendedResourceName": GPU}}
NODES = [node("n0"), node("n1"), node("n2", gpu=1)]


def asks(count, name="p", resource=GPU):
    return pod(name, requests={resource: str(count)})


def test_nodes_have_an_extended_resource_themselves_or_as_devices():
    found = world([], SLICES, [NAMED])
    assert feasible_nodes(NODES, asks(1), **found) == {"n0", "n1", "n2"}
    assert feasible_nodes(NODES, asks(2), **found) == {"n0"}
    assert feasible_nodes(NODES, asks(1), **world([], SLICES)) == {"n2"}
    implicit = asks(1, resource="deviceclass.resource.kubernetes.io/gpu")
    assert feasible_nodes(NODES, implicit, **world([], SLICES)) == {"n0", "n1"}


def test_a_resource_without_a_device_class_is_reported_as_insufficient():
    assert "Insufficient example.com/gpu" in decide(NODES[:2], asks(1)).message


def test_the_devices_of_an_extended_resource_are_taken():
    columns, plugin = columns_of(NODES, **world([], SLICES, [NAMED])), DynamicResources()
    plugin.reserve(columns, PodInfo.of(asks(1)), "n1")
    (assumed,) = columns.catalog.assumed(CLAIM)
    (result,) = assumed["status"]["allocation"]["devices"]["results"]
    assert (result["request"], result["device"]) == ("container-0-request-0", "d0")
    assert feasible_nodes(NODES, asks(1, "q"), **world([assumed], SLICES, [NAMED])) == {"n0", "n2"}
    again = feasible_nodes(NODES, asks(1), **world([assumed], SLICES, [NAMED]))
    assert again == {"n0", "n1", "n2"}, "what it got for itself before does not keep it away"


def test_the_newest_class_wins_when_several_name_a_resource():
    def named(name, created):
        return {**NAMED, "metadata": {"name": name, "creationTimestamp": created}}

    classes = [named("old", "2026-01-01T00:00:00Z"), named("b", "2026-02-01T00:00:00Z")]
    classes.append(named("a", "2026-02-01T00:00:00Z"))
    assert device_class(GPU, columns_of([], **world([], [], classes)).catalog) == "a"


def test_init_containers_reuse_the_devices_of_later_containers():
    def container(name, count, **more):
        return {"name": name, "resources": {"requests": {"cpu": "1", GPU: str(count)}}, **more}

    inits = [container("small", 1), container("large", 4), container("sidecar", 1)]
    inits[2]["restartPolicy"] = "Always"
    spec = {"initContainers": inits, "containers": [container("main", 1)]}
    requests, mappings = requests_and_mappings(spec, {GPU: "gpu"})
    counts = {each["name"]: each["exactly"]["count"] for each in requests}
    assert counts == {
        "container-1-request-1": 2,
        "container-2-request-1": 1,
        "container-3-request-1": 1,
    }
    got: dict[str, list[str]] = {}
    for each in mappings:
        got.setdefault(each["containerName"], []).append(each["requestName"][:11])
    assert got == {
        "sidecar": ["container-2"],
        "main": ["container-3"],
        "small": ["container-2"],
        "large": ["container-2", "container-3", "container-1"],
    }


def test_drivers_get_the_class_configuration_and_that_of_the_chosen_request():
    def opaque(text, **more):
        return {"opaque": {"driver": "d", "parameters": {"x": text}}, **more}

    def alternative(name, expression):
        selectors = [{"cel": {"expression": expression}}]
        return {"name": name, "deviceClassName": "gpu", "count": 1, "selectors": selectors}

    wanted = {"name": "r", "firstAvailable": [alternative("a", "false"), alternative("b", "true")]}
    mine = claim("c", wanted)
    parts = [opaque("all"), opaque("a", requests=["r/a"]), opaque("b", requests=["r/b"])]
    mine["spec"]["devices"]["config"] = parts
    of_class = {**CLASS, "spec": {**CLASS["spec"], "config": [opaque("class")]}}
    columns = columns_of(NODES, **world([mine], SLICES, [of_class]))
    DynamicResources().reserve(columns, PodInfo.of(user("c")), "n0")
    (assumed,) = columns.catalog.assumed(CLAIM)
    told = [
        (each["source"], each["opaque"]["parameters"]["x"], each.get("requests"))
        for each in assumed["status"]["allocation"]["devices"]["config"]
    ]
    assert told == [
        ("FromClass", "class", ["r/b"]),
        ("FromClaim", "all", None),
        ("FromClaim", "b", ["r/b"]),
    ]


def test_a_claim_that_others_change_meanwhile_is_still_written():
    """A conflict between the finalizer and the allocation."""
    mine = {**claim("c", request()), "status": {}}
    columns, plugin = columns_of(NODES, **world([mine], SLICES)), DynamicResources()
    pod_info = PodInfo.of(user("c"))
    plugin.reserve(columns, pod_info, "n0")
    written, refused = [], [1]

    async def update(_kind, obj, subresource=""):
        if subresource and refused:
            refused.clear()
            raise status.conflict(resources.find("resourceclaims.resource.k8s.io"), "c")
        written.append((subresource, (obj.get("status") or {}).get("reservedFor")))
        return obj

    async def find(*_):
        return mine

    client = SimpleNamespace(update=update, find=find)
    handle = SimpleNamespace(columns=columns, client=client)
    asyncio.run(claim_writes.reserve(handle, pod_info, "ns/c"))
    users = [{"resource": "pods", "name": "p", "uid": pod_info.uid}]
    assert written[-1] == ("status", users)


def test_a_pod_waits_for_device_binding_until_failure_or_timeout():
    identity = {"driver": "d", "pool": "p", "device": "x"}
    result = {**identity, "bindingConditions": ["Attached"], "bindingFailureConditions": ["Lost"]}

    def told(**conditions):
        found = [{"type": name, "status": value} for name, value in conditions.items()]
        devices = [{**identity, "conditions": found}]
        return claim("c", request(), allocation={"devices": {"results": [result]}}, devices=devices)

    assert binding(told(Attached="False")) == ("", ["Attached"])
    assert binding(told(Attached="True")) == ("", [])
    assert binding(told(Lost="True")) == ("device x has Lost", [])
