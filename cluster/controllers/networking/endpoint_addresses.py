"""Computes the addresses and ports of the pods behind a Service. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cluster.controllers import pods
from cluster.machinery import ip_families, meta, selectors
from cluster.machinery.ip_families import IPV4
from cluster.machinery.meta import Object

PortSet = tuple[tuple[str, str, int | None, str], ...]
"""(name, protocol, port, appProtocol) for each port, in the Service's order."""

HEADLESS = "service.kubernetes.io/headless"


def has_own_endpoints(service: Object) -> bool:
    """Whether controllers manage a Service's endpoints: it has a selector and is not
    ExternalName.
    """
    spec = service.get("spec") or {}
    return bool(spec.get("selector")) and spec.get("type") != "ExternalName"


def is_headless(service: Object) -> bool:
    return (service.get("spec") or {}).get("clusterIP") == "None"


def inherited_labels(service: Object) -> dict[str, str]:
    """Return the labels that Endpoints and EndpointSlices take from their Service."""
    labels = {**(service["metadata"].get("labels") or {}), HEADLESS: ""}
    if not is_headless(service):
        del labels[HEADLESS]
    return labels


def selects(service: Object, pod: Object) -> bool:
    selector = selectors.from_labels(service["spec"].get("selector"))
    return selector.matches(pod["metadata"].get("labels"))


def families(service: Object) -> list[str]:
    """Return the IP families of a Service, primary first."""
    return (service.get("spec") or {}).get("ipFamilies") or [IPV4]


def with_address(members: Iterable[Object], family: str) -> list[Object]:
    return [pod for pod in members if ip_families.of_pod(pod, family)]


def candidates(service: Object, known: Iterable[Object]) -> list[Object]:
    """Return the selected pods that have an address and have not finished, sorted by name."""
    found = [
        pod
        for pod in known
        if selects(service, pod)
        and (pod.get("status") or {}).get("podIP")
        and not pods.is_terminated(pod)
    ]
    return sorted(found, key=meta.key)


def ports_of(service: Object, pod: Object) -> PortSet:
    """Resolve the Service's target ports for a pod, omitting named ports that the pod lacks."""
    result = []
    for port in service["spec"].get("ports") or ():
        number = _target(port, pod)
        if number is not None:
            protocol = port.get("protocol", "TCP")
            result.append((port.get("name", ""), protocol, number, port.get("appProtocol", "")))
    return tuple(result)


def _target(port: Object, pod: Object) -> int | None:
    target = port.get("targetPort") or port["port"]
    if isinstance(target, int):
        return target
    spec = pod.get("spec") or {}
    for container in [*(spec.get("containers") or ()), *pods.sidecars(pod)]:
        for offered in container.get("ports") or ():
            same_protocol = offered.get("protocol", "TCP") == port.get("protocol", "TCP")
            if offered.get("name") == target and same_protocol:
                return int(offered["containerPort"])
    return None


def port_objects(ports: PortSet) -> list[Object]:
    """Convert ports to their form in Endpoints and EndpointSlices."""
    fields = ("name", "protocol", "port", "appProtocol")
    return [
        {f: v for f, v in zip(fields, port, strict=True) if v not in ("", None)} for port in ports
    ]


def target_ref(pod: Object) -> Object:
    metadata = pod["metadata"]
    reference = {"kind": "Pod", "namespace": metadata["namespace"], "name": metadata["name"]}
    return reference | {"uid": metadata["uid"]}


def hostname(service: Object, pod: Object) -> str:
    """Return the pod's hostname if its subdomain is this Service, or ""."""
    spec = pod["spec"]
    if spec.get("subdomain") != service["metadata"]["name"]:
        return ""
    return str(spec.get("hostname") or "")


def group(service: Object, members: Sequence[Object]) -> dict[PortSet, list[Object]]:
    """Group pods by their resolved ports. A pod may have none of the Service's ports."""
    groups: dict[PortSet, list[Object]] = {}
    for pod in members:
        groups.setdefault(ports_of(service, pod), []).append(pod)
    return groups
