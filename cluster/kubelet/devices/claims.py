"""Determines a pod's ResourceClaims and assigns their devices to its containers.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass, field

from cluster.machinery import claim_devices, meta, pod_claims
from cluster.machinery.meta import Object


class DevicesNotReady(Exception):
    """A pod's devices are not ready yet.

    The error is reported as an event, and the start is retried.
    """


@dataclass(frozen=True)
class ClaimReference:
    """A claim that a pod uses. A claim from a template must be owned by the pod."""

    name: str
    is_made_for_pod: bool


@dataclass(frozen=True)
class Device:
    """A device that a driver has prepared for a claim."""

    pool: str
    name: str
    requests: Sequence[str] = ()
    """The claim's requests that the device is for. Empty means all."""
    cdi_ids: Sequence[str] = ()


@dataclass(frozen=True)
class Claim:
    """A ResourceClaim that this node's drivers have prepared or have been asked to prepare."""

    namespace: str
    name: str
    uid: str
    drivers: Mapping[str, Sequence[Device]] = field(default_factory=dict)
    """The prepared devices by driver name."""
    pods: frozenset[str] = frozenset()
    """The UIDs of the pods on this node that use the claim."""

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"

    def to_dict(self) -> Object:
        return asdict(self) | {"pods": sorted(self.pods)}

    @classmethod
    def from_dict(cls, found: Object) -> Claim:
        drivers = {
            driver: [Device(**device) for device in devices]
            for driver, devices in found["drivers"].items()
        }
        pods = frozenset(found["pods"])
        return cls(found["namespace"], found["name"], found["uid"], drivers, pods)


def of_pod(pod: Object) -> list[ClaimReference]:
    """Return a pod's claims. Raises DevicesNotReady if one has not been created yet."""
    found, names = [], pod_claims.names(pod)
    for each in pod["spec"].get("resourceClaims") or ():
        name = names.get(each["name"])
        if name is None:
            full = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
            raise DevicesNotReady(f'pod "{full}": ResourceClaim not created yet')
        if name:  # An empty name means that the pod needs no claim.
            found.append(ClaimReference(name, not each.get("resourceClaimName")))
    if told := pod_claims.of_extended_resources(pod):
        found.append(ClaimReference(told["resourceClaimName"], is_made_for_pod=False))
    return found


def extended(pod: Object, container: Object) -> list[tuple[str, str]]:
    """Return the extended resources that a container gets through a generated ResourceClaim.

    Each entry is a (resource name, name of the request in the claim) pair.
    """
    return [
        (mapping["resourceName"], mapping["requestName"])
        for mapping in pod_claims.of_extended_resources(pod).get("requestMappings") or ()
        if mapping["containerName"] == container["name"]
    ]


def checked(pod: Object, claim: Object, wanted: ClaimReference) -> Claim:
    """Validate a ResourceClaim and convert it to the record that drivers will prepare.

    Raises DevicesNotReady unless the claim is allocated and reserved for this pod.
    """
    metadata, uid = claim["metadata"], pod["metadata"]["uid"]
    status = claim.get("status") or {}
    if wanted.is_made_for_pod and (meta.controller_of(claim) or {}).get("uid") != uid:
        pod_name = f"{metadata['namespace']}/{pod['metadata']['name']}"
        full = f"{metadata['namespace']}/{metadata['name']}"
        text = f"ResourceClaim {full} was not created for Pod {pod_name} (Pod is not owner)"
        raise DevicesNotReady(text)
    if all(holder["uid"] != uid for holder in status.get("reservedFor") or ()):
        raise DevicesNotReady(
            f"pod {pod['metadata']['name']} ({uid}) is not allowed to use ResourceClaim"
            f" {metadata['name']} ({metadata['uid']})"
        )
    if not status.get("allocation"):
        raise DevicesNotReady(f"ResourceClaim {metadata['name']}: not allocated")
    results = claim_devices.results(claim)
    drivers: dict[str, Sequence[Device]] = {result["driver"]: () for result in results}
    return Claim(metadata["namespace"], metadata["name"], metadata["uid"], drivers)


def requests_of(pod: Object, container: Object) -> list[tuple[str, str, str]]:
    """Return a container's claim references as (name in the pod, claim name, request or "")."""
    names = pod_claims.names(pod)
    return [
        (used["name"], names[used["name"]], used.get("request") or "")
        for used in (container.get("resources") or {}).get("claims") or ()
        if names.get(used["name"])
    ]


def used_by_container(pod: Object, container: Object) -> list[tuple[str, str]]:
    """Return the (claim, request) pairs that a container uses.

    The request "" means all requests.
    """
    found = [(claim, request) for _, claim, request in requests_of(pod, container)]
    for _, request in extended(pod, container):
        found.append((pod_claims.of_extended_resources(pod)["resourceClaimName"], request))
    return found


def is_for(device: Device, request: str) -> bool:
    """Whether a device was allocated for a request.

    For a subrequest of the form "request/alternative", only the first part is compared.
    """
    if not request or not device.requests:
        return True
    return request.partition("/")[0] in {each.partition("/")[0] for each in device.requests}


def cdi_ids(claim: Claim, request: str) -> list[str]:
    return [
        cdi_id
        for devices in claim.drivers.values()
        for device in devices
        if is_for(device, request)
        for cdi_id in device.cdi_ids
    ]


def used_by(pod_uid: str, known: Iterable[Claim]) -> list[Claim]:
    return [claim for claim in known if pod_uid in claim.pods]
