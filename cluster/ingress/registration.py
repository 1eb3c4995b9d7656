"""Builds the Services that expose HAProxy, and each node's EndpointSlices for them.

All Ingresses share one Service, and each Gateway has its own. The Services are in kube-system. This
module performs no I/O.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping

from cluster.ingress.routes import Entry
from cluster.machinery import ip_families, meta
from cluster.machinery.ip_families import IPV6
from cluster.machinery.meta import Object

NAMESPACE, INGRESS = "kube-system", "ingress"
"""The namespace of these Services, and the name of the Service for Ingresses."""
SLICES, SERVICE_NAME = "endpointslices.discovery.k8s.io", "kubernetes.io/service-name"
ALL = "*"
_MANAGED_BY, _MANAGER = "endpointslice.kubernetes.io/managed-by", "ingress.raykube.dev"
_LABEL = "raykube.dev/in-front-of"
_HINTS_MAX = 8
"""The maximum number of nodes in an endpoint's hints."""


def front_of(gateway: Object) -> str:
    """Return the name of a Gateway's Service, which is always a valid DNS label."""
    digest = hashlib.sha256(meta.key(gateway).encode()).hexdigest()[:8]
    name = re.sub("[^a-z0-9-]", "-", gateway["metadata"]["name"])[:40]
    return f"gateway-{name}-{digest}"


def service(front: str, about: str, ports: Iterable[int]) -> Object:
    """Build the LoadBalancer Service that exposes HAProxy.

    Each node adds its own endpoints, and the cloud provider assigns the addresses.
    """
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": front, "namespace": NAMESPACE, "labels": {_LABEL: about}},
        "spec": {
            "type": "LoadBalancer",
            "ipFamilyPolicy": "PreferDualStack",
            "ports": _ports({port: port for port in ports}),
        },
    }


def is_front(found: Object) -> bool:
    labels = found["metadata"].get("labels") or {}
    return found["metadata"]["namespace"] == NAMESPACE and _LABEL in labels


def with_ports(found: Object, ports: Iterable[int]) -> Object | None:
    """Return a patch that sets a Service's ports, or None if it already has these ports."""
    known = {each["port"]: each for each in found["spec"].get("ports") or ()}
    if known.keys() == set(ports):
        return None
    wanted = _ports({port: port for port in ports})
    return {"spec": {"ports": [known.get(each["port"], each) for each in wanted]}}


def node_slice(
    front: Object, node: str, address: str, ports: Mapping[int, int], beside: Iterable[str] = ()
) -> Object:
    """Build the EndpointSlice that registers a node's HAProxy with a Service.

    `ports` maps the Service's ports to the node's ports. `beside` names the nodes on the same host.
    Topology hints keep a host's traffic on that host, so that it does not depend on other hosts.
    """
    near = [node, *sorted({*beside} - {node})][:_HINTS_MAX]
    name, family = front["metadata"]["name"], ip_families.of(address)
    more = "-ipv6" if family == IPV6 else ""
    return {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {
            "name": f"{name}-{node}{more}",
            "namespace": NAMESPACE,
            "labels": {SERVICE_NAME: name, _MANAGED_BY: _MANAGER},
            "ownerReferences": [meta.owner_reference(front)],
        },
        "addressType": family,
        "endpoints": [
            {
                "addresses": [address],
                "nodeName": node,
                "conditions": {"ready": True},
                "hints": {"forNodes": [{"name": name} for name in near]},
            }
        ],
        "ports": _ports(ports),
    }


def _ports(numbers: Mapping[int, int]) -> list[Object]:
    """Build a port list, using the same port names for a Service and its EndpointSlices."""
    return [
        {"name": f"port-{port}", "port": number, "protocol": "TCP"}
        for port, number in sorted(numbers.items())
    ]


def entries(piece: Object) -> dict[Entry, int]:
    """Map each Service port in a node's EndpointSlice to the port that HAProxy listens on."""
    front = piece["metadata"]["labels"][SERVICE_NAME]
    return {
        Entry(front, int(each["name"].removeprefix("port-"))): each["port"]
        for each in piece["ports"] or ()
    }


def node_of(piece: Object) -> str:
    return next((str(each["nodeName"]) for each in piece["endpoints"] or ()), "")


def is_node_slice(piece: Object) -> bool:
    """Whether an EndpointSlice registers a node's HAProxy.

    The namespace is checked as well as the label, because tenants can put the same label on their
    own slices.
    """
    labels = piece["metadata"].get("labels") or {}
    return meta.namespace(piece) == NAMESPACE and labels.get(_MANAGED_BY) == _MANAGER


def index(piece: Object) -> list[str]:
    """Return the informer index keys of a node's EndpointSlice: `ALL` and its Service's name."""
    return [ALL, piece["metadata"]["labels"][SERVICE_NAME]] if is_node_slice(piece) else []


def with_readiness(piece: Object, *, ready: bool) -> Object | None:
    """Return a patch that sets the readiness of a node's slice, or None if it is unchanged."""
    endpoints = piece.get("endpoints") or []
    if all(each["conditions"].get("ready") == ready for each in endpoints):
        return None
    return {"endpoints": [each | {"conditions": {"ready": ready}} for each in endpoints]}


def addresses(front: Object | None, slices: Iterable[Object]) -> list[Object]:
    """Return the load balancer addresses of an HAProxy Service, in Ingress status format.

    The list is empty if no endpoint is ready.
    """
    served = (each for piece in slices for each in piece["endpoints"] or ())
    if front is None or not any(each["conditions"].get("ready") for each in served):
        return []
    balancer = (front.get("status") or {}).get("loadBalancer") or {}
    return [
        {name: each[name] for name in ("ip", "hostname") if each.get(name)}
        for each in balancer.get("ingress") or ()
    ]
