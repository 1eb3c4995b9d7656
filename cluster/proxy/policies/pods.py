"""The pod fields that policies use: labels, address and named ports.

This module performs no I/O.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from cluster.machinery import ip_families
from cluster.machinery.ip_families import IPV4
from cluster.machinery.meta import Object
from cluster.machinery.selectors import EVERYTHING, LabelSelector, from_object
from cluster.netfilter.policy_gate import Sandbox

_OVER = ("Succeeded", "Failed")


@dataclass(frozen=True)
class Pod:
    namespace: str
    node: str
    ip: str
    labels: Mapping[str, str]
    ports: Mapping[tuple[str, str], int]
    """Port numbers by name and protocol."""


def seen(pod: Object, family: str = IPV4) -> Pod | None:
    """Extract the pod fields that NetworkPolicies use.

    Return None if the pod is finished, uses the host network, or has no address in this IP family.
    """
    spec, status = pod["spec"], pod.get("status") or {}
    ip = ip_families.of_pod(pod, family)
    if not ip or spec.get("hostNetwork") or status.get("phase") in _OVER:
        return None
    return _at_address(pod, ip)


def _at_address(pod: Object, ip: str) -> Pod:
    spec = pod["spec"]
    metadata = pod["metadata"]
    labels = metadata.get("labels") or {}
    return Pod(metadata["namespace"], spec.get("nodeName") or "", ip, labels, _ports(spec))


def _ports(spec: Object) -> dict[tuple[str, str], int]:
    containers = [*(spec.get("initContainers") or ()), *spec["containers"]]
    ports = [port for container in containers for port in container.get("ports") or ()]
    return {
        (port["name"], port.get("protocol", "TCP")): port["containerPort"]
        for port in ports
        if port.get("name")
    }


def selects(policy: Object, pod: Object) -> bool:
    """Return whether a policy applies to a pod of the policy's namespace."""
    selector = from_object(policy["spec"].get("podSelector") or {})
    return selector.matches(pod["metadata"].get("labels") or {})


def _newest(*versions: Object | None) -> Object | None:
    """Return the newest version of a pod. The kubelet and the enforcer have separate caches."""
    known = [pod for pod in versions if pod is not None]
    return max(known, key=lambda pod: int(pod["metadata"].get("resourceVersion", 0)), default=None)


class Pods:
    """An index of the cluster's pods in one IP family, and of their namespaces' labels.

    This node's `sandboxes` take precedence over the pods' status, which can be late or outdated.
    """

    def __init__(
        self,
        pods: Iterable[Object],
        namespaces: Iterable[Object],
        family: str = IPV4,
        sandboxes: Sequence[Sandbox] = (),
    ) -> None:
        self._of: dict[str, list[Pod]] = defaultdict(list)
        self.unidentified: list[str] = []
        """The addresses of sandboxes whose pods were deleted while the node was down."""
        local = {
            ip: sandbox
            for sandbox in sandboxes
            for ip in sandbox.addresses
            if ip_families.of(ip) == family
        }
        cached: dict[str, Object | None] = {sandbox.uid: None for sandbox in sandboxes}
        for each in pods:
            uid = each["metadata"].get("uid")
            if uid in cached:
                cached[uid] = each
            elif (pod := seen(each, family)) and pod.ip not in local:
                self._of[pod.namespace].append(pod)
        for ip, sandbox in local.items():
            if newest := _newest(sandbox.pod, cached[sandbox.uid]):
                self._of[newest["metadata"]["namespace"]].append(_at_address(newest, ip))
            else:
                self.unidentified.append(ip)
        self._namespaces = {
            each["metadata"]["name"]: each["metadata"].get("labels") or {} for each in namespaces
        }

    def all(self) -> list[Pod]:
        return [pod for pods in self._of.values() for pod in pods]

    def selected(self, namespace: str, selector: LabelSelector) -> list[Pod]:
        return [pod for pod in self._of.get(namespace, ()) if selector.matches(pod.labels)]

    def meant(self, peer: Object, namespace: str) -> list[Pod]:
        """Return the pods that a NetworkPolicy peer selects.

        If the peer has no namespaceSelector, only pods in `namespace` are considered.
        """
        spaces = [namespace]
        if peer.get("namespaceSelector") is not None:
            wanted = from_object(peer["namespaceSelector"])
            spaces = [name for name, labels in self._namespaces.items() if wanted.matches(labels)]
        pods = peer.get("podSelector")
        selector = EVERYTHING if pods is None else from_object(pods)
        return [pod for space in spaces for pod in self.selected(space, selector)]
