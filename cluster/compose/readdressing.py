"""Adapts the objects in a backup to the cluster that is restored from it.

The new cluster may have different address ranges, hosts and certificates. No object may keep an
address of the original cluster, which may still be running. This module does no I/O.
"""

from __future__ import annotations

import ipaddress
import uuid
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice

from cluster.compose import term_record
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.layout import Layout
from cluster.controllers.pods import is_terminated
from cluster.controllers.storage.volume_protection import claims_of
from cluster.kubelet.host import node_object
from cluster.kubelet.simulated.nodes import FLEET
from cluster.machinery import (
    ip_families,
    keys,
    local_volumes,
    resources,
    shared_volumes,
    volume_moves,
)
from cluster.machinery.builtin.service import IP_CLAIMS
from cluster.machinery.meta import Object
from cluster.machinery.token_volume import ROOT_CA
from cluster.storage import aux_store, claims, encoding, service_networks
from cluster.storage.service_networks import Network

SERVICES, NODES, PODS, ENDPOINTS, CONFIG_MAPS, SLICES, CIDRS, VOLUMES = (
    keys.prefix(resources.find(name))
    for name in (
        "services", "nodes", "pods", "endpoints", "configmaps", "endpointslices.discovery.k8s.io",
        "servicecidrs.networking.k8s.io", "persistentvolumes",
    )
)  # fmt: skip
_DROPPED = (keys.ENDPOINT_LEASES, term_record.PREFIX, aux_store.FENCE_COPIES)
_RECREATED = (
    f"{SERVICES}default/kubernetes", f"{SERVICES}kube-system/kube-dns",
    f"{ENDPOINTS}default/kubernetes", f"{SLICES}default/kubernetes",
    CIDRS + service_networks.DEFAULT,
)  # fmt: skip
"""API servers create these at their start, with their own addresses."""
_MANAGED_BY = "endpointslice.kubernetes.io/managed-by"
_SLICE_CONTROLLER = "endpointslice-controller.k8s.io"
_PREFIXES = (SERVICES, NODES, PODS, ENDPOINTS, SLICES, CIDRS, IP_CLAIMS, VOLUMES)
PLAIN = b'{"kind"'
"""The start of a value that is neither encrypted nor in another encoding."""
Changes = dict[str, Object | None]
"""New objects by key. None deletes the key."""


class RangeTooSmall(Exception):
    """The new cluster has fewer Service addresses than the backup needs."""


@dataclass(frozen=True)
class Readdressing:
    """A `raftstore.backup.restoring.Edit` that gives restored objects the new cluster's
    addresses.

    `ca` is the new cluster's CA certificate. `has_volumes` says whether the data of the volumes
    will be restored too.
    """

    cluster: ClusterSpec
    layout: Layout
    ca: bytes
    has_volumes: bool = False
    volumes_on_hosts: list[str] = field(default_factory=list)
    """`changes` lists here the keys of the volumes that were on the old hosts' disks."""

    @cached_property
    def _dropped(self) -> tuple[str, ...]:
        """Return the key prefixes to delete during the restore.

        These include the resources of the auxiliary store, which starts empty.
        """
        return (*_DROPPED, *aux_store.prefixes(self.cluster.aux_store))

    def reads(self, key: bytes) -> bool:
        text = key.decode(errors="replace")
        is_root_ca = text.startswith(CONFIG_MAPS) and text.endswith(f"/{ROOT_CA}")
        return is_root_ca or text.startswith(_PREFIXES) or text.startswith(self._dropped)

    def changes(self, values: Mapping[bytes, bytes]) -> dict[bytes, bytes | None]:
        """Return the updated values for the restored keys. Raises RangeTooSmall.

        Encrypted and non-JSON values are left unchanged.
        """
        stored = {key.decode(errors="replace"): value for key, value in sorted(values.items())}
        objects = {k: encoding.decode(v) for k, v in stored.items() if v.startswith(PLAIN)}
        changes = _services(objects, self.cluster.service_cidr)
        changes |= self._nodes(objects)
        changes |= {key: _without_addresses(pod) for key, pod in _below(objects, PODS)}
        changes |= self._volumes(objects)
        changes |= dict.fromkeys(_managed_endpoints(objects))
        for key, config_map in _below(objects, CONFIG_MAPS):
            changes[key] = config_map | {"data": {"ca.crt": self.ca.decode()}}
        changes |= dict.fromkeys(key for key in _RECREATED if key in objects)
        changes |= dict.fromkeys(key for key in stored if key.startswith(self._dropped))
        return {
            key.encode(): None if new is None else encoding.encode(new)
            for key, new in changes.items()
            if new is None or new != objects.get(key)
        }

    def _volumes(self, objects: Mapping[str, Object]) -> Changes:
        """Forget the volumes' moves. If their data will follow, make their pods wait for it."""
        changes: Changes = {}
        claims_to_fill = set()
        for key, volume in _below(objects, VOLUMES):
            if not shared_volumes.is_on_a_host(volume):
                continue
            self.volumes_on_hosts.append(key)
            annotations = dict(volume["metadata"].get("annotations") or {})
            annotations.pop(volume_moves.MOVE, None)
            annotations.pop(volume_moves.REQUEST, None)
            if self.has_volumes:
                annotations[local_volumes.AWAITS_RESTORE] = "true"
                claim = volume["spec"].get("claimRef") or {}
                claims_to_fill.add(f"{claim.get('namespace')}/{claim.get('name')}")
            changes[key] = volume | {"metadata": volume["metadata"] | {"annotations": annotations}}
        for key, pod in _below(objects, PODS):
            if not claims_to_fill.isdisjoint(claims_of(pod)) and not is_terminated(pod):
                changes[key] = _unscheduled(pod)
        return changes

    def _nodes(self, objects: Mapping[str, Object]) -> Changes:
        """Keep simulated Nodes, reset the Nodes that exist in the new cluster, and delete all
        others.
        """
        own = {node.name: position for position, node in enumerate(self.layout.nodes)}
        changes: Changes = {}
        for key, node in _below(objects, NODES):
            if (position := own.get(node["metadata"]["name"])) is not None:
                changes[key] = self._unregistered(node, position)
            elif FLEET not in (node["metadata"].get("labels") or {}):
                changes[key] = None
        return changes

    def _unregistered(self, old: Object, position: int) -> Object:
        """Replace a Node from the backup with a newly registered one, keeping its labels and
        taints.
        """
        placed, cluster = self.layout.nodes[position], self.cluster
        index = cluster.node_indices[position]
        external_ip = placed.address if cluster.has_external_cloud else ""
        new = node_object.node(placed.name, {}, cluster.pod_range(index), external_ip=external_ip)
        spec, metadata = dict(old.get("spec") or {}), dict(old["metadata"])
        spec.pop("providerID", None)
        taints = [t for t in spec.get("taints") or () if t["key"] != node_object.UNINITIALIZED]
        spec |= new["spec"] | {"taints": [*taints, *new["spec"].get("taints", ())]}
        annotations = dict(metadata.get("annotations") or {})
        for name in (node_object.PROVIDED_IP, volume_moves.TRANSFERS, volume_moves.REPORTS):
            annotations.pop(name, None)
        if self.has_volumes:  # The restore chooses each volume's node again.
            annotations.pop(local_volumes.HELD, None)
        metadata["annotations"] = annotations | new["metadata"].get("annotations", {})
        status = {k: v for k, v in (old.get("status") or {}).items() if k != "addresses"}
        return old | {"metadata": metadata, "spec": spec, "status": status}


def _below(objects: Mapping[str, Object], prefix: str) -> Iterator[tuple[str, Object]]:
    return ((key, obj) for key, obj in objects.items() if key.startswith(prefix))


def _without_addresses(pod: Object) -> Object:
    """Return the pod with its addresses removed and marked as not ready.

    Its kubelet fills in the status again later.
    """
    status = pod.get("status") or {}
    if status.get("phase") in ("Succeeded", "Failed") or not status.get("hostIP"):
        return pod
    kept = {k: v for k, v in status.items() if k not in ("podIP", "podIPs", "hostIP", "hostIPs")}
    kept["conditions"] = [
        each | {"status": "False"} if each["type"] in ("Ready", "ContainersReady") else each
        for each in status.get("conditions") or ()
    ]
    return pod | {"status": kept}


def _unscheduled(pod: Object) -> Object:
    """Return the pod without its node, because its volumes may be restored on another one."""
    spec = {name: value for name, value in pod["spec"].items() if name != "nodeName"}
    kept = ("qosClass", "resourceClaimStatuses")
    status = {name: value for name, value in (pod.get("status") or {}).items() if name in kept}
    return pod | {"spec": spec, "status": status | {"phase": "Pending"}}


def _managed_endpoints(objects: Mapping[str, Object]) -> Iterator[str]:
    """Yield the keys of the endpoints that controllers compute from pods."""
    selecting = {
        key.removeprefix(SERVICES)
        for key, service in _below(objects, SERVICES)
        if service["spec"].get("selector")
    }
    yield from (ENDPOINTS + name for name in selecting if ENDPOINTS + name in objects)
    for key, found in _below(objects, SLICES):
        labels = found["metadata"].get("labels") or {}
        service = f"{found['metadata']['namespace']}/{labels.get('kubernetes.io/service-name')}"
        if service in selecting and labels.get(_MANAGED_BY) == _SLICE_CONTROLLER:
            yield key


def _services(objects: Mapping[str, Object], service_cidr: str) -> Changes:
    """Move Services and their IPAddress objects from the old default range to the new one."""
    default = objects.get(CIDRS + service_networks.DEFAULT)
    old = _networks(default["spec"]["cidrs"]) if default else []
    services = {k: v for k, v in _below(objects, SERVICES) if k not in _RECREATED}
    held = [address for service in services.values() for address in _cluster_ips(service)]
    mover = _Mover(old, _networks(ip_families.each(service_cidr)), held)
    changes: Changes = {}
    for key, service in _below(objects, SERVICES):
        if key not in services or mover.is_needed:
            claimed = (IP_CLAIMS + address for address in _cluster_ips(service))
            changes |= dict.fromkeys(claim for claim in claimed if claim in objects)
    for key, service in services.items() if mover.is_needed else ():
        moved = changes[key] = _moved_service(service, mover)
        for address in _cluster_ips(moved):
            metadata, claim = service["metadata"], IP_CLAIMS + address
            uid = str(uuid.uuid5(uuid.NAMESPACE_OID, metadata["uid"] + address))
            made = encoding.decode(claims.content(claim, key, uid, 0))
            made["metadata"]["creationTimestamp"] = metadata["creationTimestamp"]
            changes[claim] = made
    return changes


def _networks(texts: Iterable[str]) -> list[Network]:
    return [ipaddress.ip_network(text) for text in texts]


def _cluster_ips(service: Object) -> list[str]:
    return [each for each in service["spec"].get("clusterIPs") or () if each != "None"]


def _moved_service(service: Object, mover: _Mover) -> Object:
    spec = dict(service["spec"])
    if held := _cluster_ips(service):
        moved = [mover.move(each) for each in held if mover.has_family(each)]
        moved = moved or [mover.allocate(mover.new[0])]
        spec |= {"clusterIP": moved[0], "clusterIPs": moved}
        spec["ipFamilies"] = [ip_families.of(each) for each in moved]
        if len(moved) < len(held) and spec.get("ipFamilyPolicy") == "RequireDualStack":
            spec["ipFamilyPolicy"] = "PreferDualStack"
    if address := spec.get("loadBalancerIP"):
        spec["loadBalancerIP"] = mover.shifted(address) or address
    if addresses := spec.get("externalIPs"):
        spec["externalIPs"] = [mover.shifted(each) or each for each in addresses]
    return service | {"spec": spec, "status": (service.get("status") or {}) | {"loadBalancer": {}}}


class _Mover:
    """Maps Service addresses to the same offset in the new range, or else to any free address."""

    def __init__(self, old: list[Network], new: list[Network], held: Iterable[str]) -> None:
        self._old, self.new = old, new
        self.is_needed = bool(old) and old != new
        self._taken = {self.shifted(address) or address for address in held}
        self._free = {network: self._candidates(network) for network in new}

    def has_family(self, address: str) -> bool:
        return any(each.version == ipaddress.ip_address(address).version for each in self.new)

    def shifted(self, text: str) -> str | None:
        """Return the address at the same offset in the new range, or None if there is no such
        address.
        """
        address = ipaddress.ip_address(text)
        for old in (each for each in self._old if address in each):
            offset = int(address) - int(old.network_address)
            for new in self.new:
                if new.version == old.version and offset < new.num_addresses - 1:
                    return str(new[offset])
        return None

    def move(self, text: str) -> str:
        """Return the new address for a Service address.

        Addresses from other ServiceCIDRs are unchanged.
        """
        address = ipaddress.ip_address(text)
        if not any(address in each for each in self._old):
            return text
        new = next(each for each in self.new if each.version == address.version)
        return self.shifted(text) or self.allocate(new)

    def allocate(self, network: Network) -> str:
        found = next((each for each in self._free[network] if each not in self._taken), None)
        if found is None:
            raise RangeTooSmall(f"{network} is too small for the Services in the backup")
        return found

    @staticmethod
    def _candidates(network: Network) -> Iterator[str]:
        return map(str, islice(network.hosts(), claims.reserved(network.num_addresses), None))
