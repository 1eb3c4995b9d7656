"""Looks up a pod's ResourceClaims and builds their allocation results.

This module performs no I/O.
"""

from __future__ import annotations

import copy
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from cluster.machinery import claim_devices, meta, pod_claims, quantity
from cluster.machinery.meta import Object
from cluster.scheduler.columns.catalog import Catalog
from cluster.scheduler.devices import extended_resources
from cluster.scheduler.devices.allocation import ChosenDevice
from cluster.scheduler.devices.inventory import CLAIMS as CLAIMS
from cluster.scheduler.devices.pools import Amounts, Identity
from cluster.scheduler.model.pod_info import PodInfo

CLASSES = "deviceclasses.resource.k8s.io"
MOST_USERS = 256
FINALIZER = "resource.kubernetes.io/delete-protection"
FindClass = Callable[[str], Mapping[str, Any] | None]
"""Returns a DeviceClass by name."""


def names(pod: PodInfo) -> Iterable[str]:
    """Yield the pod's claim names, with "" for a claim not yet created from its template."""
    made = pod_claims.names(pod.pod)
    for entry in pod.spec.get("resourceClaims") or ():
        if made.get(entry["name"]) != "":  # An empty name means that no claim is needed.
            yield made.get(entry["name"], "")


def claims_of(pod: PodInfo, catalog: Catalog) -> list[Object]:
    """Return the pod's ResourceClaims, skipping any that do not exist."""
    found = (catalog.get(CLAIMS, f"{pod.namespace}/{claim}") for claim in names(pod) if claim)
    return [claim for claim in found if claim is not None]


def not_generated(pod: PodInfo) -> str:
    """Return a message if a claim has yet to be created from its template, or ""."""
    return "" if all(names(pod)) else f'pod "{pod.key}": ResourceClaim not created yet'


def missing(pod: PodInfo, catalog: Catalog) -> str:
    """Return why the pod must wait for a claim, or ""."""
    if reason := not_generated(pod):
        return reason
    shared = {entry.get("resourceClaimName") for entry in pod.spec.get("resourceClaims") or ()}
    for claim in names(pod):
        found = catalog.get(CLAIMS, f"{pod.namespace}/{claim}")
        if found is None:
            return f'resourceclaim "{claim}" not found'
        if found["metadata"].get("deletionTimestamp"):
            return f'resourceclaim "{claim}" is being deleted'
        if claim not in shared and (meta.controller_of(found) or {}).get("uid") != pod.uid:
            return f'resourceclaim "{claim}" was not created for the pod (pod is not owner)'
    return ""


def allocation(claim: Object) -> Object | None:
    return (claim.get("status") or {}).get("allocation")


def may_use(pod: PodInfo, claim: Object) -> bool:
    users = (claim.get("status") or {}).get("reservedFor") or ()
    return any(user.get("uid") == pod.uid for user in users) or len(users) < MOST_USERS


def taken(catalog: Catalog, pod: PodInfo) -> Iterable[tuple[Identity, Amounts]]:
    """Yield the allocated devices, each with the capacity that its claim consumes.

    Admin access and the pod's own leftover generated claims are excluded.
    """
    for claim in catalog.list(CLAIMS):
        if extended_resources.is_claim_of(pod, claim):
            continue
        for each in claim_devices.results(claim):
            if not each.get("adminAccess"):
                consumed = (each.get("consumedCapacity") or {}).items()
                amounts = {name: quantity.parse(value) for name, value in consumed}
                yield (each["driver"], each["pool"], each["device"]), amounts


def allocated(
    claim: Object, number: int, picked: Sequence[ChosenDevice], node: str, find_class: FindClass
) -> Object:
    """Return a copy of a ResourceClaim with `status.allocation` set to the chosen devices.

    `picked` holds the devices for all of the pod's claims, and `number` is this claim's index.
    """
    mine = [each for each in picked if each.claim == number]
    results = []
    for each in mine:
        driver, pool, device = each.device.identity
        result = {"request": each.request, "driver": driver, "pool": pool, "device": device}
        results.append(result | ({"adminAccess": True} if each.admin else {}))
        results[-1] |= _terms(claim, each)
        if each.device.shareable and not each.admin:
            results[-1] |= _share(claim, len(results), each)
    new = copy.deepcopy(claim)
    given: Object = {"devices": {"results": results}}
    if config := _configs(claim, {each.request for each in mine}, find_class):
        given["devices"]["config"] = config
    if selector := _selector(mine, node):
        given["nodeSelector"] = selector
    new["status"] = {**(claim.get("status") or {}), "allocation": given}
    return new


def _terms(claim: Object, picked: ChosenDevice) -> Object:
    """Return the binding conditions and tolerations to record in a device's allocation result."""
    given = picked.device.given
    found = {part: given.get(part) for part in ("bindingConditions", "bindingFailureConditions")}
    asked = dict(_chosen(claim, {picked.request})).get(picked.request) or {}
    found["tolerations"] = asked.get("tolerations")
    return {part: value for part, value in found.items() if value}


def _chosen(claim: Object, picked: set[str]) -> Iterable[tuple[str, Object]]:
    """Yield the name and spec of each device request, or of the alternative chosen for it."""
    for request in (claim["spec"].get("devices") or {}).get("requests") or ():
        if "exactly" in request:
            yield request["name"], request["exactly"]
        for each in request.get("firstAvailable") or ():
            if (name := f"{request['name']}/{each['name']}") in picked:
                yield name, each


def _configs(claim: Object, picked: set[str], find_class: FindClass) -> list[Object]:
    """Return an allocation's driver configs: DeviceClass configs first, then the claim's own."""
    chosen = dict(_chosen(claim, picked))
    by_class: dict[str, list[str]] = {}
    for name, terms in chosen.items():
        by_class.setdefault(terms["deviceClassName"], []).append(name)
    found = [
        {"source": "FromClass", "requests": names, **config}
        for of_class, names in by_class.items()
        for config in ((find_class(of_class) or {}).get("spec") or {}).get("config") or ()
    ]
    names = {*chosen, *(name.partition("/")[0] for name in chosen)}
    for config in (claim["spec"].get("devices") or {}).get("config") or ():
        if not config.get("requests") or names & {*config["requests"]}:
            found.append({"source": "FromClaim", **config})
    return found


def _share(claim: Object, number: int, picked: ChosenDevice) -> Object:
    """Return the consumed capacity and `shareID` for a shared device.

    The ID is derived from the claim's UID.
    """
    capacity = picked.device.capacity
    consumed = {
        name: quantity.format(amount, binary=str(capacity[name]["value"]).endswith("i"))
        for name, amount in picked.share.items()
    }
    share_id = uuid.uuid5(uuid.NAMESPACE_OID, f"{claim['metadata']['uid']}/{number}")
    return {"shareID": str(share_id), "consumedCapacity": consumed}


def _selector(picked: Sequence[ChosenDevice], node: str) -> Object | None:
    """Return a selector for the nodes that can use the devices, or None if all nodes can."""
    places = [each.device.place for each in picked]
    bound = any(each.device.given.get("bindsToNode") for each in picked)
    if bound or any(place.get("nodeName") for place in places):
        field = {"key": "metadata.name", "operator": "In", "values": [node]}
        return {"nodeSelectorTerms": [{"matchFields": [field]}]}
    merged: dict[str, list[Object]] = {}
    for place in places:
        for term in (place.get("nodeSelector") or {}).get("nodeSelectorTerms") or ():
            for part, requirements in term.items():
                for requirement in requirements or ():
                    if requirement not in merged.setdefault(part, []):
                        merged[part].append(requirement)
    return {"nodeSelectorTerms": [merged]} if merged else None


def reserved(claim: Object, pod: PodInfo) -> Object:
    """Return the claim with the pod added to `reservedFor`."""
    status = claim.get("status") or {}
    users = status.get("reservedFor") or []
    if any(user.get("uid") == pod.uid for user in users):
        return claim
    user = {"resource": "pods", "name": pod.name, "uid": pod.uid}
    return {**claim, "status": {**status, "reservedFor": [*users, user]}}
