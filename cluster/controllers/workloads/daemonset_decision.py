"""Decides where a DaemonSet's pods run and which pods an update replaces.

This follows upstream's podsShouldBeOnNode and rollingUpdate. This module does no I/O.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from cluster.controllers import pods
from cluster.controllers.nodes import taints
from cluster.controllers.workloads.revisions import HASH
from cluster.machinery import intstr, meta, node_matching
from cluster.machinery.meta import Object

ByNode = Mapping[str, Sequence[Object]]
"""The DaemonSet's pods by node name."""

GENERATION = "deprecated.daemonset.template.generation"
_NO_SCHEDULE = ("disk-pressure", "memory-pressure", "pid-pressure", "unschedulable")


@dataclass
class PodChanges:
    """The nodes that need a pod (`create`) and the pods to remove (`delete`)."""

    create: list[str] = field(default_factory=list)
    delete: list[Object] = field(default_factory=list)


def tolerations(spec: Object) -> list[Object]:
    """Return the template's tolerations plus those that every daemon pod gets.

    If the template has one of these with a time limit, the limit is removed.
    """
    added = [
        {"key": key, "operator": "Exists", "effect": "NoExecute"}
        for key in (taints.NOT_READY, taints.UNREACHABLE)
    ]
    names = [*_NO_SCHEDULE, *(["network-unavailable"] if spec.get("hostNetwork") else [])]
    added += [
        {"key": f"node.kubernetes.io/{name}", "operator": "Exists", "effect": "NoSchedule"}
        for name in names
    ]
    own = []
    for toleration in spec.get("tolerations") or ():
        unlimited = {key: value for key, value in toleration.items() if key != "tolerationSeconds"}
        own.append(unlimited if unlimited in added else toleration)
    return [*own, *(each for each in added if each not in own)]


def should_run(owner: Object, node: Object) -> tuple[bool, bool]:
    """Return whether to create a pod on the node, and whether an existing pod may stay."""
    spec = owner["spec"]["template"].get("spec") or {}
    if spec.get("nodeName") not in (None, "", node["metadata"]["name"]):
        return False, False
    if not node_matching.fits_affinity(spec, node):
        return False, False
    tolerated = tolerations(spec)
    if node_matching.untolerated(tolerated, node, ("NoSchedule", "NoExecute")):
        return False, not node_matching.untolerated(tolerated, node, ("NoExecute",))
    return True, True


def template_for(owner: Object, node: str, digest: str) -> Object:
    """Return the pod template with a node affinity that makes the scheduler bind it to `node`."""
    template: Object = copy.deepcopy(owner["spec"]["template"])
    spec = template.setdefault("spec", {})
    spec["tolerations"] = tolerations(spec)
    affinity = spec.setdefault("affinity", {}).setdefault("nodeAffinity", {})
    name = {"key": "metadata.name", "operator": "In", "values": [node]}
    terms = [{"matchFields": [name]}]
    affinity["requiredDuringSchedulingIgnoredDuringExecution"] = {"nodeSelectorTerms": terms}
    labels = template.setdefault("metadata", {}).setdefault("labels", {})
    labels[HASH] = digest
    if generation := (owner["metadata"].get("annotations") or {}).get(GENERATION):
        labels["pod-template-generation"] = generation
    return template


def node_of(pod: Object) -> str:
    """Return the node that a pod is bound to or targets."""
    if bound := pods.node_name(pod):
        return bound
    affinity = ((pod["spec"].get("affinity") or {}).get("nodeAffinity")) or {}
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution") or {}
    for term in required.get("nodeSelectorTerms") or ():
        for each in term.get("matchFields") or ():
            if each["key"] == "metadata.name" and each["operator"] == "In":
                return str(each["values"][0])
    return ""


def is_updated(pod: Object, digest: str) -> bool:
    return (pod["metadata"].get("labels") or {}).get(HASH) == digest


def is_rolling(owner: Object) -> bool:
    return (owner["spec"].get("updateStrategy") or {}).get("type") != "OnDelete"


def limits(owner: Object, desired: int) -> tuple[int, int]:
    """Return maxSurge and maxUnavailable, both rounded up and never both 0."""
    rolling = (owner["spec"].get("updateStrategy") or {}).get("rollingUpdate") or {}
    surge = intstr.resolve(rolling.get("maxSurge", 0), desired, True)
    unavailable = intstr.resolve(rolling.get("maxUnavailable", 1), desired, True)
    return surge, (1 if surge == 0 and unavailable == 0 else unavailable)


def placement(
    owner: Object, nodes: Sequence[Object], by_node: ByNode, digest: str, now_s: float
) -> PodChanges:
    """Plan the changes that leave one pod on each eligible node and none on other nodes.

    During a surge update, a node may have two pods.
    """
    changes = PodChanges()
    surges = is_rolling(owner) and limits(owner, len(nodes))[0] > 0
    for node in nodes:
        here = by_node.get(node["metadata"]["name"], ())
        run, stay = should_run(owner, node)
        # With a surge, a replacement does not wait for a terminating pod.
        is_occupied = any(map(pods.is_active, here)) if surges else bool(here)
        if run and not is_occupied:
            changes.create.append(node["metadata"]["name"])
        if stay:
            changes.delete += _surplus(owner, here, digest, surges, now_s)
        else:
            changes.delete += [pod for pod in here if not pods.is_deleting(pod)]
    known = {node["metadata"]["name"] for node in nodes}
    for name, stray in by_node.items():
        if name not in known:
            changes.delete += [
                p for p in stray if not pods.node_name(p) and not pods.is_deleting(p)
            ]
    return changes


def _surplus(
    owner: Object, here: Sequence[Object], digest: str, surges: bool, now_s: float
) -> list[Object]:
    present = [pod for pod in here if not pods.is_deleting(pod)]
    ended = [pod for pod in present if pods.is_terminated(pod)]
    running = sorted((p for p in present if not pods.is_terminated(p)), key=_age)
    if not surges:
        return ended + running[1:]
    new = [pod for pod in running if is_updated(pod, digest)]
    old = [pod for pod in running if not is_updated(pod, digest)]
    replaced = bool(new and old) and (not pods.is_ready(old[0]) or _available(owner, new[0], now_s))
    return ended + new[1:] + (old if replaced else old[1:])


def update(
    owner: Object, nodes: Sequence[Object], by_node: ByNode, digest: str, now_s: float
) -> PodChanges:
    """Plan the next step of a rolling update within its limits.

    Pods that may stay on a node, but could not be created there, take part too.
    """
    wanted = [n["metadata"]["name"] for n in nodes if should_run(owner, n)[0]]
    surge, unavailable = limits(owner, len(wanted))
    pairs = {name: _pair(by_node.get(name, ()), digest) for name in (*wanted, *by_node)}
    if surge:
        return _surging(owner, pairs, set(wanted), surge, now_s)
    return _replacing(owner, pairs, unavailable, now_s)


Pair = tuple[Object | None, Object | None]


def _pair(here: Sequence[Object], digest: str) -> Pair | None:
    """Return the up-to-date and the outdated daemon pod on a node, either of which may be None.

    Returns None if the node has more than one of either, because the extra pods must be deleted
    first.
    """
    present = [pod for pod in here if not pods.is_deleting(pod)]
    new = [pod for pod in present if is_updated(pod, digest)]
    old = [pod for pod in present if not is_updated(pod, digest)]
    if len(new) > 1 or len(old) > 1:
        return None
    return (new[0] if new else None), (old[0] if old else None)


def _replacing(
    owner: Object, pairs: Mapping[str, Pair | None], limit: int, now_s: float
) -> PodChanges:
    down, broken, candidates = 0, [], []
    for pair in pairs.values():
        new, old = pair or (None, None)
        if new is not None and old is None:
            down += not _available(owner, new, now_s)
        elif old is None or new is not None:
            down += 1
        elif not _available(owner, old, now_s):
            down += 1
            broken.append(old)
        else:
            candidates.append(old)
    return PodChanges(delete=broken + candidates[: max(0, limit - down)])


def _surging(
    owner: Object, pairs: Mapping[str, Pair | None], eligible: set[str], limit: int, now_s: float
) -> PodChanges:
    changes, surging, available = PodChanges(), 0, 0
    candidates: list[str] = []
    retiring: list[Object] = []
    for name, pair in pairs.items():
        surging += pair is None
        new, old = pair or (None, None)
        serving = old or new
        is_available = serving is not None and _available(owner, serving, now_s)
        available += is_available
        if old is None:
            continue
        if new is None and name in eligible:
            (candidates if is_available else changes.create).append(name)
        elif new is None:
            (retiring if is_available else changes.delete).append(old)
        elif _available(owner, new, now_s):
            changes.delete.append(old)
        else:
            surging += 1
    changes.create += candidates[: max(0, limit - surging)]
    changes.delete += retiring[: max(0, available - len(eligible))]
    return changes


def status_of(
    owner: Object, nodes: Sequence[Object], by_node: ByNode, digest: str, now_s: float
) -> Object:
    """Compute the status from each node's oldest pod, like upstream's updateDaemonSetStatus."""
    counts = dict.fromkeys(
        ("current", "misscheduled", "desired", "ready", "available", "updated"), 0
    )
    for node in nodes:
        here = sorted(by_node.get(node["metadata"]["name"], ()), key=_age)
        if not should_run(owner, node)[0]:
            counts["misscheduled"] += bool(here)
            continue
        counts["desired"] += 1
        counts["current"] += bool(here)
        counts["ready"] += bool(here) and pods.is_ready(here[0])
        counts["available"] += bool(here) and _available(owner, here[0], now_s)
        counts["updated"] += bool(here) and is_updated(here[0], digest)
    down = counts["desired"] - counts["available"]
    optional = {
        "updatedNumberScheduled": counts["updated"],
        "numberAvailable": counts["available"],
        "numberUnavailable": down,
    }
    return {
        "currentNumberScheduled": counts["current"],
        "numberMisscheduled": counts["misscheduled"],
        "desiredNumberScheduled": counts["desired"],
        "numberReady": counts["ready"],
        "observedGeneration": owner["metadata"].get("generation", 0),
        **{name: value for name, value in optional.items() if value},
    }


def _available(owner: Object, pod: Object, now_s: float) -> bool:
    return pods.is_available(pod, pods.min_ready_s(owner), now_s)


def _age(pod: Object) -> tuple[bool, float, str]:
    """Return a sort key that puts scheduled pods first, and then the oldest."""
    metadata = pod["metadata"]
    created_s = meta.parse_time(metadata["creationTimestamp"])
    return not pods.node_name(pod), created_s, metadata["name"]
