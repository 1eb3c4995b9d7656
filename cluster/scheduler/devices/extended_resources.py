"""Extended resources that are backed by DRA, through a generated ResourceClaim.

A DeviceClass names the extended resource that its devices provide. No claim is needed on a node
that provides the resource through a device plugin. This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from cluster.machinery import quantity
from cluster.machinery.extended_resources import OF_CLASS, may_be_devices
from cluster.machinery.meta import Object
from cluster.scheduler.columns.catalog import Catalog
from cluster.scheduler.model.pod_info import PodInfo

CLASSES = "deviceclasses.resource.k8s.io"
ANNOTATION = "resource.kubernetes.io/extended-resource-claim"


def of_classes(pod: PodInfo, catalog: Catalog) -> dict[str, str]:
    """Map each of the pod's DRA-backed extended resources to its DeviceClass."""
    found = {
        name: device_class(name, catalog)
        for name, count in pod.wanted
        if count and may_be_devices(name)
    }
    return {name: of_class for name, of_class in found.items() if of_class}


def device_class(resource: str, catalog: Catalog) -> str:
    """Return the newest DeviceClass that provides a resource, or ""."""
    if resource.startswith(OF_CLASS):
        name = resource.removeprefix(OF_CLASS)
        return name if catalog.get(CLASSES, name) else ""
    meant = [
        each["metadata"]
        for each in catalog.list(CLASSES)
        if (each.get("spec") or {}).get("extendedResourceName") == resource
    ]
    by_name = sorted(meant, key=lambda metadata: str(metadata["name"]))
    newest = max(by_name, key=lambda each: str(each.get("creationTimestamp")), default=None)
    return newest["name"] if newest else ""


def claim(pod: PodInfo, requests: Sequence[Object]) -> Object:
    """Build the ResourceClaim for a pod's extended resources.

    The pod's UID serves as a placeholder name until the claim is created.
    """
    owner = {"apiVersion": "v1", "kind": "Pod", "name": pod.name, "uid": pod.uid}
    metadata = {
        "name": f"<{pod.uid}>",
        "namespace": pod.namespace,
        "uid": f"<{pod.uid}>",
        "generateName": f"{pod.name[:200]}-extended-resources-",
        "annotations": {ANNOTATION: "true"},
        "ownerReferences": [{**owner, "controller": True}],
    }
    return {"metadata": metadata, "spec": {"devices": {"requests": [*requests]}}}


def is_claim_of(pod: PodInfo, claim: Object) -> bool:
    metadata = claim["metadata"]
    if (metadata.get("annotations") or {}).get(ANNOTATION) != "true":
        return False
    return any(owner["uid"] == pod.uid for owner in metadata.get("ownerReferences") or ())


@dataclass(frozen=True)
class _Container:
    """A container and its position in the pod.

    `ends` is true for a regular init container, which exits before later containers start and can
    therefore share their devices.
    """

    number: int
    given: Object
    ends: bool

    @property
    def requests(self) -> Mapping[str, str]:
        return (self.given.get("resources") or {}).get("requests") or {}

    def count(self, resource: str) -> int:
        return quantity.value(self.requests.get(resource) or "0")

    def request(self, resource: str, of_class: str, count: int) -> Object:
        name = f"container-{self.number}-request-{sorted(self.requests).index(resource)}"
        exactly = {"deviceClassName": of_class, "allocationMode": "ExactCount", "count": count}
        return {"name": name, "exactly": exactly}

    def gets(self, resource: str, request: Object) -> Object:
        names = {"containerName": self.given["name"], "requestName": request["name"]}
        return {**names, "resourceName": resource}


def requests_and_mappings(
    spec: Object, classes: Mapping[str, str]
) -> tuple[list[Object], list[Object]]:
    """Return the claim's requests, and their mapping to containers.

    `classes` maps resources to DeviceClasses. The mappings have the format of the pod's
    `extendedResourceClaimStatus`.
    """
    containers = _containers(spec)
    requests: list[Object] = []
    mappings: list[Object] = []
    for resource in sorted(classes):
        asking = [each for each in containers if each.count(resource)]
        lasting = {
            each.number: each.request(resource, classes[resource], each.count(resource))
            for each in asking
            if not each.ends
        }
        mappings += [c.gets(resource, lasting[c.number]) for c in asking if not c.ends]
        requests += lasting.values()
        more, theirs = _of_init_containers(asking, resource, classes[resource], lasting)
        requests += more
        mappings += theirs
    return sorted(requests, key=lambda each: str(each["name"])), mappings


def _of_init_containers(
    asking: Iterable[_Container], resource: str, of_class: str, lasting: Mapping[int, Object]
) -> tuple[list[Object], list[Object]]:
    """Return the device requests and container mappings for a pod's init containers.

    Init containers reuse the devices of later containers. Any extra devices are requested only
    once, because init containers run one after another.
    """
    found: list[tuple[_Container, list[Object], int]] = []
    for container in asking:
        if container.ends:
            lent, left = _lent(container, resource, lasting)
            found.append((container, lent, left))
    largest = max(found, key=lambda each: each[2], default=None)
    own = []
    if largest is not None and largest[2] > 0:
        own = [largest[0].request(resource, of_class, largest[2])]
    mappings = [
        container.gets(resource, request)
        for container, lent, left in found
        for request in (*lent, *(own if left > 0 else ()))
    ]
    return own, mappings


def _lent(
    container: _Container, resource: str, lasting: Mapping[int, Object]
) -> tuple[list[Object], int]:
    """Find the device requests of later containers that an init container can reuse.

    Return those requests and the number of devices that the init container still needs.
    """
    lent, left = [], container.count(resource)
    for number, request in lasting.items():
        if number > container.number and left > 0:
            lent.append(request)
            left -= request["exactly"]["count"]
    return lent, max(left, 0)


def _containers(spec: Object) -> list[_Container]:
    first = spec.get("initContainers") or []
    return [
        _Container(number, each, number < len(first) and each.get("restartPolicy") != "Always")
        for number, each in enumerate([*first, *spec["containers"]])
    ]
