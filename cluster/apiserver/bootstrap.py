"""Creates a cluster's initial objects: namespaces, built-in Services and priority classes."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from typing import Any

from cluster.apiserver.served_resource import ServedResource
from cluster.machinery import defaulting, ip_families, meta
from cluster.machinery.builtin.priority_class import SYSTEM_CLASSES
from cluster.machinery.status import ApiError
from cluster.storage.service_networks import DEFAULT, READY

log = logging.getLogger(__name__)

NAMESPACES = ("default", "kube-system", "kube-public", "kube-node-lease")
SERVICE, DNS_SERVICE = "kubernetes", "kube-dns"
NAMESPACE = "default"
HTTPS_PORT = 443
DESCRIPTIONS = {
    "system-node-critical": "For pods of the system that must stay on their node.",
    "system-cluster-critical": "For pods of the system that must run somewhere in the cluster.",
}
LABELS = {"component": "apiserver", "provider": "kubernetes"}


async def ensure(
    served: Mapping[str, ServedResource],
    address: str,
    target_port: int,
    cidr: str,
    name_servers: Sequence[str] = (),
) -> None:
    """Create any missing bootstrap objects. Several servers may do this concurrently.

    `cidr` and `name_servers` have one entry per IP family.
    """
    classes = [
        {"metadata": {"name": name}, "value": value, "description": DESCRIPTIONS[name]}
        for name, value in SYSTEM_CLASSES.items()
    ]
    await asyncio.gather(
        *(_ensure(served["v1/namespaces"], {"metadata": {"name": name}}) for name in NAMESPACES),
        *(_ensure(served["scheduling.k8s.io/v1/priorityclasses"], each) for each in classes),
        _ensure_network(served["networking.k8s.io/v1/servicecidrs"], cidr),
    )
    await _ensure(served["v1/services"], _service(address, target_port))
    if name_servers:
        await _ensure_name_server(served["v1/services"], name_servers)


async def ensure_runtime_classes(
    served: Mapping[str, ServedResource], names: Sequence[str]
) -> None:
    for name in names:
        runtime_class = {"metadata": {"name": name}, "handler": name}
        await _ensure(served["node.k8s.io/v1/runtimeclasses"], runtime_class)


async def _ensure_name_server(served: ServedResource, addresses: Sequence[str]) -> None:
    """Create the kube-dns Service, which some workloads, such as nginx, refer to by name."""
    try:
        await _ensure(served, _name_server(addresses))
    except ApiError as error:  # In an older cluster, another Service may have the address.
        log.warning("failed to create the Service %s: %s", DNS_SERVICE, error)


async def _ensure_network(served: ServedResource, cidr: str) -> None:
    """Create the default ServiceCIDR as ready, since it is used before any controller runs."""
    await _ensure(
        served, {"metadata": {"name": DEFAULT}, "spec": {"cidrs": ip_families.each(cidr)}}
    )

    async def ready(obj: dict[str, Any]) -> dict[str, Any]:
        if meta.condition(obj, READY) is None:
            text = "Kubernetes default Service CIDR is ready"
            condition = {"type": READY, "status": "True", "reason": "", "message": text}
            meta.set_condition(obj, condition, served.registry.now_s())
        return obj

    await served.registry.update("", DEFAULT, ready, subresource="status")


async def _ensure(served: ServedResource, obj: dict[str, Any]) -> None:
    resource = served.resource
    full = {"kind": resource.kind, "apiVersion": resource.api_version, **obj}
    metadata = full["metadata"]
    try:
        await served.registry.get(metadata.get("namespace", ""), metadata["name"])
    except ApiError as error:
        if error.reason != "NotFound":
            raise
    else:
        return
    defaulting.apply(full)
    try:
        await served.registry.create(full)
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise


def _name_server(addresses: Sequence[str]) -> dict[str, Any]:
    """Build the kube-dns Service. Nodes serve its addresses directly, so proxies ignore it."""
    labels = {
        "k8s-app": DNS_SERVICE,
        "kubernetes.io/cluster-service": "true",
        "kubernetes.io/name": "CoreDNS",
        "service.kubernetes.io/service-proxy-name": "raykube-dns",
    }
    ports = [
        {"name": name, "port": 53, "protocol": protocol, "targetPort": 53}
        for name, protocol in (("dns", "UDP"), ("dns-tcp", "TCP"))
    ]
    return {
        "metadata": {"name": DNS_SERVICE, "namespace": "kube-system", "labels": labels},
        "spec": {
            "type": "ClusterIP",
            "clusterIP": addresses[0],
            "clusterIPs": list(addresses),
            "ipFamilyPolicy": "PreferDualStack" if len(addresses) > 1 else "SingleStack",
            "sessionAffinity": "None",
            "ports": ports,
        },
    }


def _service(address: str, target_port: int) -> dict[str, Any]:
    port = {"name": "https", "port": HTTPS_PORT, "protocol": "TCP", "targetPort": target_port}
    return {
        "metadata": {"name": SERVICE, "namespace": NAMESPACE, "labels": dict(LABELS)},
        "spec": {
            "type": "ClusterIP",
            "clusterIP": address,
            "clusterIPs": [address],
            "sessionAffinity": "None",
            "ports": [port],
        },
    }
