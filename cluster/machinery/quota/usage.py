"""Computes the quota usage of a single object, like upstream's quota evaluators."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts
from cluster.machinery.quota import devices, pods
from cluster.machinery.quota.devices import OF_DEVICES, Beside
from cluster.machinery.resources import Resource

ONE = quantity.NANO
BY_OWN_NAME = frozenset(
    {
        "configmaps", "persistentvolumeclaims", "pods", "replicationcontrollers",
        "resourcequotas", "secrets", "services",
    }
)  # fmt: skip
NATIVE = frozenset({"cpu", "memory", "ephemeral-storage"})
FINISHED = ("Succeeded", "Failed")
REQUIRED = frozenset(
    {"cpu", "memory", "requests.cpu", "requests.memory", "limits.cpu", "limits.memory"}
)
"""Resources that a pod must specify if a quota tracks them."""


def of(resource: Resource, obj: Object, beside: Beside | None = None, now_s: float = 0) -> Amounts:
    """Return the object's quota usage at the wall-clock time `now_s`.

    If `beside` (the related cluster state) is None, ResourceClaims do not count as extended
    resources.
    """
    found = {f"count/{resource.group_resource}": ONE}
    if resource.group_resource == devices.CLAIMS:
        return found | _devices(obj, beside, now_s)
    if resource.group:
        return found
    if resource.plural == "pods":
        return found | _pod(obj, now_s)
    if resource.plural in BY_OWN_NAME:
        found[resource.plural] = ONE
    if resource.plural == "services":
        found |= _service(obj)
    if resource.plural == "persistentvolumeclaims":
        found |= _claim(obj)
    return found


def _devices(claim: Object, beside: Beside | None, now_s: float) -> Amounts:
    by_class = devices.by_class(claim)
    found = {name + OF_DEVICES: amount for name, amount in by_class.items()}
    if beside is None:
        return found
    pod = devices.pod_of(claim, beside)
    counted = _pod(pod, now_s) if pod is not None else {}
    extended = devices.as_extended(by_class, beside.classes).items()
    return found | {n: a - counted.get(n, 0) for n, a in extended if a > counted.get(n, 0)}


def _is_stuck_terminating(pod: Object, now_s: float) -> bool:
    """Return whether a deleted pod has outlived its grace period, for example on a lost node.

    As in Kubernetes, the period counts from `deletionTimestamp`, which is already the kill
    deadline.
    """
    metadata = pod.get("metadata") or {}
    due, grace_s = metadata.get("deletionTimestamp"), metadata.get("deletionGracePeriodSeconds")
    return bool(due and grace_s is not None and now_s > meta.parse_time(due) + grace_s)


def _pod(pod: Object, now_s: float) -> Amounts:
    """Return a pod's usage of `pods` and compute resources. Finished and stuck pods use none."""
    if (pod.get("status") or {}).get("phase") in FINISHED or _is_stuck_terminating(pod, now_s):
        return {}
    spec = pod.get("spec") or {}
    found = {"pods": ONE}
    for name, amount in pods.amounts(spec, "requests").items():
        if name in NATIVE or name.startswith("hugepages-"):
            found[name] = amount
        found[f"requests.{name}"] = amount
    for name, amount in pods.amounts(spec, "limits").items():
        if name in NATIVE:
            found[f"limits.{name}"] = amount
    return found


def _service(service: Object) -> Amounts:
    spec = service.get("spec") or {}
    ports = spec.get("ports") or ()
    node_ports = sum(1 for port in ports if port.get("nodePort"))
    balanced = spec.get("type") == "LoadBalancer"
    if balanced and spec.get("allocateLoadBalancerNodePorts") is not False:
        node_ports = len(ports)
    if spec.get("type") == "NodePort":
        node_ports = len(ports)
    return {"services.nodeports": node_ports * ONE, "services.loadbalancers": balanced * ONE}


def _claim(claim: Object) -> Amounts:
    spec = claim.get("spec") or {}
    asked = ((spec.get("resources") or {}).get("requests") or {}).get("storage")
    size = 0 if asked is None else quantity.parse(asked)
    found = {"requests.storage": size}
    if spec.get("storageClassName"):
        prefix = f"{spec['storageClassName']}.storageclass.storage.k8s.io/"
        found |= {f"{prefix}requests.storage": size, f"{prefix}persistentvolumeclaims": ONE}
    return found


def unspecified(pod: Object, hard: Iterable[str]) -> dict[str, list[str]]:
    """Return, for each required resource in `hard`, the containers that do not specify it."""
    missing: dict[str, list[str]] = {}
    spec = pod.get("spec") or {}
    containers = [*(spec.get("containers") or ()), *(spec.get("initContainers") or ())]
    for name in sorted(REQUIRED.intersection(hard)):
        part, _, amount = name.rpartition(".")
        which: pods.Part = "limits" if part == "limits" else "requests"
        if amount in pods.of(spec, which):
            continue
        for container in containers:
            if amount not in pods.of(container, which):
                missing.setdefault(name, []).append(container["name"])
    return missing
