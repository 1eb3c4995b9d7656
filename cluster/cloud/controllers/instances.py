"""Applies instance metadata to Node objects. This module does no I/O."""

from __future__ import annotations

import copy
import re
from collections.abc import Sequence

from cluster.cloud.interface import CloudError, InstanceMetadata
from cluster.kubelet.host import node_object
from cluster.machinery.meta import Object

UNINITIALIZED = node_object.UNINITIALIZED
SHUTDOWN = "node.cloudprovider.kubernetes.io/shutdown"
PROVIDED_IP = node_object.PROVIDED_IP
"""The annotation in which a kubelet reports the address that it was configured with."""
_TYPE = ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type")
_ZONE = ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone")
_REGION = ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region")
_KUBERNETES = re.compile(r"(^|\.)(kubernetes|k8s)\.io/")


def taints(node: Object) -> list[Object]:
    return (node.get("spec") or {}).get("taints") or []


def has_taint(node: Object, key: str) -> bool:
    return any(taint["key"] == key for taint in taints(node))


def without_taint(node: Object, key: str) -> list[Object]:
    return [taint for taint in taints(node) if taint["key"] != key]


def initialised(node: Object, found: InstanceMetadata) -> Object:
    """Return the Node with the instance metadata applied and the uninitialized taint removed."""
    node = copy.deepcopy(node)
    spec = node.setdefault("spec", {})
    spec["taints"] = without_taint(node, UNINITIALIZED)
    if found.provider_id and not spec.get("providerID"):
        spec["providerID"] = found.provider_id
    labels = node["metadata"].setdefault("labels", {})
    for keys, value in ((_TYPE, found.instance_type), (_ZONE, found.zone), (_REGION, found.region)):
        labels.update(dict.fromkeys(keys, value) if value else {})
    for key, value in found.labels.items():
        if not _KUBERNETES.search(key):
            labels.setdefault(key, value)
    return node


def missing_labels(node: Object) -> dict[str, str]:
    """Return the stable labels that must be copied from their deprecated equivalents, as in
    upstream.
    """
    labels = node["metadata"].get("labels") or {}
    pairs = (_TYPE, _ZONE, _REGION)
    return {
        new: labels[old] for old, new in pairs if old in labels and labels.get(new) != labels[old]
    }


def has_moved(node: Object) -> bool:
    """Return whether the node's status lacks the address with which its kubelet now runs."""
    provided = (node["metadata"].get("annotations") or {}).get(PROVIDED_IP)
    present = {each["address"] for each in (node.get("status") or {}).get("addresses") or ()}
    return bool(provided and not present.issuperset(provided.split(",")))


def addresses(node: Object, found: Sequence[Object]) -> list[Object]:
    """Compute `status.addresses`. Raises CloudError if the instance lacks the kubelet's address."""
    present = (node.get("status") or {}).get("addresses") or []
    if not found:
        return list(present)
    # The cloud does not know the node's pod CIDR addresses.
    if not any(_is_ipv6(each) for each in found):
        found = [*found, *filter(_is_ipv6, present)]
    if not any(each["type"] == "Hostname" for each in found):
        found = [*found, *(each for each in present if each["type"] == "Hostname")]
    provided = (node["metadata"].get("annotations") or {}).get(PROVIDED_IP)
    if not provided:
        return list(found)
    ipv6 = [each["address"] for each in found if _is_ipv6(each)]
    return _preferring([*provided.split(","), *ipv6], found)


def _is_ipv6(address: Object) -> bool:
    return bool(address["type"] == "InternalIP" and ":" in address["address"])


def _preferring(ips: Sequence[str], found: Sequence[Object]) -> list[Object]:
    """Move the addresses in `ips` to the front, and drop other addresses of the same types."""
    chosen = [each for ip in ips for each in found if each["address"] == ip]
    if missing := set(ips) - {each["address"] for each in chosen}:
        text = "failed to get node address from cloud provider that matches ip"
        raise CloudError(f"{text}: {', '.join(sorted(missing))}")
    types = {each["type"] for each in chosen}
    return chosen + [each for each in found if each["type"] not in types]
