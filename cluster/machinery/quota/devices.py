"""Computes the quota usage of ResourceClaims' devices and of the extended resources they back.

A quota on `requests.example.com/gpu` counts such devices whether a pod requests them by resource
name or a claim requests them by class name.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass

from cluster.machinery import extended_resources, meta, pod_claims, quantity
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts

OF_DEVICES = ".deviceclass.resource.k8s.io/devices"
"""Suffix after the name of a DeviceClass."""
MOST_DEVICES = 32
"""Maximum number of devices per claim."""
CLAIMS = "resourceclaims.resource.k8s.io"
_REQUESTS = "requests."


@dataclass(frozen=True)
class Beside:
    """The cluster state that affects how a namespace's claims are counted."""

    classes: Mapping[str, str]
    """The extended resource of each DeviceClass; "" for one without."""
    find_pod: Callable[[str], Object | None]
    """Finds a pod by name."""
    claims: Callable[[], Iterable[Object]]


def is_shared(name: str) -> bool:
    """Return whether both pods and claims can count towards this quota resource."""
    resource = name.removeprefix(_REQUESTS)
    return resource != name and extended_resources.may_be_devices(resource)


def is_for_pod(claim: Object) -> bool:
    """Return whether the scheduler created the claim for a pod's extended resources."""
    notes = claim["metadata"].get("annotations") or {}
    return bool(notes.get(extended_resources.CLAIM) == "true")


def by_class(claim: Object) -> Amounts:
    """Return the number of devices that a claim requests, by class.

    For a request with alternatives, the largest count of each class is used.
    """
    found: Amounts = {}
    for request in ((claim.get("spec") or {}).get("devices") or {}).get("requests") or ():
        most: Amounts = {}
        for asked in (request.get("exactly"), *(request.get("firstAvailable") or ())):
            if asked:
                name, is_all = asked["deviceClassName"], asked.get("allocationMode") == "All"
                count = MOST_DEVICES if is_all else int(asked.get("count") or 0)
                most[name] = max(most.get(name, 0), count * quantity.NANO)
        found |= {name: found.get(name, 0) + amount for name, amount in most.items()}
    return found


def as_extended(devices: Amounts, classes: Mapping[str, str]) -> Amounts:
    """Convert device counts by class to quota names of extended resources."""
    found: Amounts = {}
    for name, amount in devices.items():
        own = [extended_resources.OF_CLASS + name, classes[name]] if name in classes else []
        for resource in filter(None, own):
            key = _REQUESTS + resource
            found[key] = found.get(key, 0) + amount
    return found


def pod_of(claim: Object, beside: Beside) -> Object | None:
    """Return the pod whose extended resources this claim backs, or None.

    The pod's usage already includes those resources. Only one claim per pod qualifies: the claim
    named in the pod's status, or else the oldest claim.
    """
    owner = meta.controller_of(claim)
    if not is_for_pod(claim) or owner is None or owner["kind"] != "Pod":
        return None
    pod = beside.find_pod(owner["name"])
    if pod is None or pod["metadata"]["uid"] != owner["uid"]:
        return None
    told = pod_claims.of_extended_resources(pod).get("resourceClaimName")
    return pod if claim["metadata"]["name"] == (told or _first(claim, owner, beside)) else None


def _first(claim: Object, owner: Object, beside: Beside) -> str:
    """Return the name of the oldest claim that the scheduler created for the pod."""
    others = [
        each
        for each in beside.claims()
        if is_for_pod(each) and (meta.controller_of(each) or {}).get("uid") == owner["uid"]
    ]
    return min((claim, *others), key=_age)["metadata"]["name"]  # type: ignore[no-any-return]


def _age(claim: Object) -> tuple[str, str]:
    metadata = claim["metadata"]
    return metadata.get("creationTimestamp") or "", metadata["name"]
