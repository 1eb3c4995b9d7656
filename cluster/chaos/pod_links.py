"""What kubelets are told to break links of their pods: see `kubelet.network.faults`. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from cluster.chaos.experiment import Fault
from cluster.machinery import ip_families
from cluster.machinery.meta import Object


def linked(pods: Mapping[str, Object]) -> dict[str, Object]:
    """Those with a link of their own: the others have the address of their machine."""
    return {name: pod for name, pod in pods.items() if not pod["spec"].get("hostNetwork")}


def by_node(pods: Iterable[Object]) -> dict[str, list[Object]]:
    found: dict[str, list[Object]] = {}
    for pod in pods:
        found.setdefault(pod["spec"]["nodeName"], []).append(pod)
    return found


def settings(fault: Fault, pods: Iterable[Object], peers: Iterable[Object]) -> Object:
    ends = {"pods": _addresses(pods), "peers": _addresses(peers)}
    return {**fault.settings, **ends, "direction": "out" if fault.one_way else "both"}


def _addresses(pods: Iterable[Object]) -> list[str]:
    found = (ip_families.of_pod(pod, family) for pod in pods for family in ip_families.BOTH)
    return [*filter(None, found)]
