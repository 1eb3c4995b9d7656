"""Translates a Service's ports to Network Load Balancer targets. This module does no I/O."""

from __future__ import annotations

import hashlib
import ipaddress
from collections import defaultdict
from dataclasses import dataclass

from cluster.cloud.interface import CloudError
from cluster.compose.layout import KUBELET_PORT as _KUBELET_PORT
from cluster.compose.layout import PAST_RAY
from cluster.machinery.meta import Object

INTERNAL = "service.beta.kubernetes.io/aws-load-balancer-internal"
SCHEME = "service.beta.kubernetes.io/aws-load-balancer-scheme"
SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
_PRIVATE, _PUBLIC = "internal", "internet-facing"
_SCHEMES = {
    SCHEME: {_PRIVATE: _PRIVATE, _PUBLIC: _PUBLIC},
    # Older manifests set the annotation to 0.0.0.0/0, which means true.
    INTERNAL: {"true": _PRIVATE, "false": _PUBLIC, "0.0.0.0/0": _PRIVATE},
}
KUBELET_PORT = str(_KUBELET_PORT + PAST_RAY)
"""UDP has no health checks, so the kubelet's TCP port is checked instead."""
NAME_MAX = 32


@dataclass(frozen=True)
class Target:
    """A listener port and the node port that it forwards to."""

    port: int
    protocol: str
    """TCP, UDP or TCP_UDP."""
    node_port: int
    health_port: str
    """`traffic-port` or a port number."""
    health_path: str = ""

    def group_name(self, uid: str) -> str:
        """Return the target group's name, which is derived from its immutable settings."""
        text = f"{uid} {self}"
        return f"k8s-{hashlib.sha256(text.encode()).hexdigest()}"[:NAME_MAX]


def targets(service: Object) -> list[Target]:
    """Return a Service's targets. Raises CloudError if it has no node ports."""
    by_port = defaultdict(list)
    for port in service["spec"].get("ports") or ():
        if not port.get("nodePort"):
            text = "AWS sends to node ports: allocateLoadBalancerNodePorts must not be false"
            raise CloudError(text)
        by_port[port["port"]].append(port)
    return [_target(service, ports) for _, ports in sorted(by_port.items())]


def _target(service: Object, ports: list[Object]) -> Target:
    """Build one target. TCP and UDP on the same port share a listener and a node port."""
    protocols = sorted({port.get("protocol", "TCP") for port in ports})
    number, node_port = ports[0]["port"], ports[0]["nodePort"]
    if any(port["nodePort"] != node_port for port in ports):
        raise CloudError(f"port {number}: TCP and UDP must have the same nodePort")
    protocol = "_".join(protocols)
    if health := service["spec"].get("healthCheckNodePort"):
        return Target(number, protocol, node_port, str(health), "/healthz")
    return Target(
        number, protocol, node_port, KUBELET_PORT if protocol == "UDP" else "traffic-port"
    )


def balancer_name(service: Object) -> str:
    """Return the load balancer's name, which is derived from the Service's UID as in upstream."""
    uid: str = service["metadata"]["uid"]
    return ("a" + uid.replace("-", ""))[:NAME_MAX]


def scheme(service: Object) -> str:
    """Return the load balancer's scheme. Raises CloudError for an invalid or conflicting value."""
    found = set()
    for name, schemes in _SCHEMES.items():
        if value := _annotation(service, name):
            if value.lower() not in schemes:
                raise CloudError(f"annotation {name} is {value!r}: use one of {', '.join(schemes)}")
            found.add(schemes[value.lower()])
    if len(found) > 1:
        raise CloudError(f"annotations {SCHEME} and {INTERNAL} conflict: remove one of them")
    return found.pop() if found else _PUBLIC


def sources(service: Object) -> list[str]:
    """Return the allowed IPv4 client ranges, in the canonical form that AWS stores.

    As in Kubernetes, `spec.loadBalancerSourceRanges` takes precedence over the annotation. Raises
    CloudError.
    """
    annotation = _annotation(service, SOURCE_RANGES) or "0.0.0.0/0"
    given = service["spec"].get("loadBalancerSourceRanges") or annotation.split(",")
    try:
        networks = [ipaddress.ip_network(each.strip(), strict=False) for each in given]
    except ValueError as error:
        raise CloudError(f"invalid source range: {error}; use CIDR notation") from None
    if found := sorted({str(each) for each in networks if each.version == 4}):
        return found
    raise CloudError("all source ranges are IPv6, but the load balancer is IPv4: add an IPv4 range")


def _annotation(service: Object, name: str) -> str:
    return str((service["metadata"].get("annotations") or {}).get(name, "")).strip()
