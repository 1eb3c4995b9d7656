"""Computes the identities of a StatefulSet's pods, and the next step to take.

As in upstream's defaultStatefulSetControl, pods are created starting at the lowest ordinal, and are
deleted and updated starting at the highest. They change one at a time unless the policy is
Parallel. This module does no I/O.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from cluster.controllers import pods
from cluster.controllers.workloads.revisions import HASH
from cluster.machinery import intstr
from cluster.machinery.meta import Object

POD_NAME = "statefulset.kubernetes.io/pod-name"
POD_INDEX = "apps.kubernetes.io/pod-index"
_NAME = re.compile(r"(.*)-([0-9]+)")


def ordinal_of(pod: Object, owner_name: str) -> int | None:
    """Return the ordinal in a pod's name, or None if the name does not belong to this set."""
    match = _NAME.fullmatch(pod["metadata"]["name"])
    return int(match[2]) if match and match[1] == owner_name else None


def start_of(owner: Object) -> int:
    return int((owner["spec"].get("ordinals") or {}).get("start") or 0)


def ordinals(owner: Object) -> range:
    start = start_of(owner)
    return range(start, start + int(owner["spec"].get("replicas", 1)))


def is_parallel(owner: Object) -> bool:
    return bool(owner["spec"].get("podManagementPolicy") == "Parallel")


def revision_of(pod: Object) -> str:
    return str((pod["metadata"].get("labels") or {}).get(HASH, ""))


def strategy(owner: Object) -> Object:
    found: Object = owner["spec"].get("updateStrategy") or {}
    return found


def partition(owner: Object) -> int:
    return int((strategy(owner).get("rollingUpdate") or {}).get("partition") or 0)


def uses_current(owner: Object, ordinal: int, replicas_of_current: int) -> bool:
    """Whether a new pod with this ordinal uses the current revision rather than the update
    revision.
    """
    if strategy(owner).get("type", "RollingUpdate") != "RollingUpdate":
        return False
    rolling = strategy(owner).get("rollingUpdate")
    kept = replicas_of_current if rolling is None else partition(owner)
    return ordinal < start_of(owner) + kept


def is_healthy(pod: Object) -> bool:
    return pods.phase(pod) == "Running" and pods.is_ready(pod) and not pods.is_deleting(pod)


@dataclass
class Step:
    """The ordinals to create and the pods to delete now."""

    create: list[int] = field(default_factory=list)
    delete: list[Object] = field(default_factory=list)
    may_scale_down: bool = field(default=False, compare=False)


def step(owner: Object, by_ordinal: Mapping[int, Object], update: str, now_s: float) -> Step:
    """Return the pods to create and delete next.

    The step is empty while the StatefulSet must wait.
    """
    result = Step()
    one_by_one = not is_parallel(owner)
    wanted = ordinals(owner)
    for ordinal in wanted:
        waits = _bring_up(owner, by_ordinal.get(ordinal), ordinal, result, now_s)
        if waits and one_by_one:
            return result
    result.may_scale_down = True
    if _take_down(owner, by_ordinal, result, now_s) and one_by_one:
        return result
    if strategy(owner).get("type", "RollingUpdate") == "RollingUpdate":
        _replace(owner, by_ordinal, update, result, now_s)
    return result


def _bring_up(owner: Object, pod: Object | None, ordinal: int, result: Step, now_s: float) -> bool:
    """Add the pod with this ordinal to `result` for creation, or for deletion if it has
    terminated.

    Returns whether the pods with higher ordinals must wait for it.
    """
    if pod is None:
        result.create.append(ordinal)
        return True
    if pods.is_terminated(pod):
        if not pods.is_deleting(pod):
            result.delete.append(pod)
        return True
    return not _is_available(owner, pod, now_s)


def _is_available(owner: Object, pod: Object, now_s: float) -> bool:
    min_ready_s = pods.min_ready_s(owner)
    return is_healthy(pod) and pods.is_available(pod, min_ready_s, now_s)


def _take_down(owner: Object, by_ordinal: Mapping[int, Object], result: Step, now_s: float) -> bool:
    """Add the pods beyond the replica count to `result` for deletion, highest ordinal first.

    Returns whether any such pods exist.
    """
    wanted = ordinals(owner)
    condemned = sorted((n for n in by_ordinal if n not in wanted), reverse=True)
    unavailable = [n for n in condemned if not _is_available(owner, by_ordinal[n], now_s)]
    for number in condemned:
        pod = by_ordinal[number]
        if is_parallel(owner):
            result.delete += [] if pods.is_deleting(pod) else [pod]
            continue
        waits = pods.is_deleting(pod) or number in unavailable[:-1]
        result.delete += [] if waits else [pod]
        return True
    return bool(condemned)


def _replace(
    owner: Object, by_ordinal: Mapping[int, Object], update: str, result: Step, now_s: float
) -> None:
    """Add outdated pods to the step's deletions, so that a rolling update replaces them.

    Pods are chosen from the highest ordinal down to the partition, within maxUnavailable.
    """
    wanted = ordinals(owner)
    present = {n: by_ordinal[n] for n in wanted if n in by_ordinal}
    limit = max_unavailable(owner)
    going = {pod["metadata"]["uid"] for pod in result.delete}
    down = sum(n not in present or not _is_available(owner, present[n], now_s) for n in wanted)
    for ordinal in reversed(wanted[partition(owner) :]):
        pod = present.get(ordinal)
        available = pod is not None and _is_available(owner, pod, now_s)
        old = pod is not None and revision_of(pod) != update and not pods.is_deleting(pod)
        if pod is not None and old and pod["metadata"]["uid"] not in going:
            # An unavailable pod can be replaced for free. With a limit of 1, only higher ordinals
            # matter.
            if limit > 1 and available and down >= limit:
                return
            result.delete.append(pod)
            down += available
        if limit == 1 and (old or not available):
            return


def max_unavailable(owner: Object) -> int:
    given = (strategy(owner).get("rollingUpdate") or {}).get("maxUnavailable", 1)
    return max(1, intstr.resolve(given, len(ordinals(owner)), False))


def identity(owner: Object, ordinal: int, revision: str) -> Object:
    """Return the pod template with the labels, host name and volumes for one ordinal filled in."""
    name = f"{owner['metadata']['name']}-{ordinal}"
    template: Object = copy.deepcopy(owner["spec"]["template"])
    labels = template.setdefault("metadata", {}).setdefault("labels", {})
    labels |= {POD_NAME: name, POD_INDEX: str(ordinal), HASH: revision}
    spec = template.setdefault("spec", {})
    spec["hostname"] = name
    spec.pop("subdomain", None)
    if owner["spec"].get("serviceName"):
        spec["subdomain"] = owner["spec"]["serviceName"]
    own = [
        {"name": claim, "persistentVolumeClaim": {"claimName": f"{claim}-{name}"}}
        for claim in claim_names(owner)
    ]
    others = [v for v in spec.get("volumes") or () if v["name"] not in claim_names(owner)]
    if own or others:
        spec["volumes"] = own + others
    return template


def claim_names(owner: Object) -> list[str]:
    return [each["metadata"]["name"] for each in owner["spec"].get("volumeClaimTemplates") or ()]


def claims(owner: Object, ordinal: int) -> list[Object]:
    """Build the PersistentVolumeClaims of an ordinal."""
    found = []
    for template in owner["spec"].get("volumeClaimTemplates") or ():
        claim = copy.deepcopy(template)
        metadata = claim["metadata"]
        metadata["name"] = f"{metadata['name']}-{owner['metadata']['name']}-{ordinal}"
        metadata["namespace"] = owner["metadata"]["namespace"]
        selected = (owner["spec"].get("selector") or {}).get("matchLabels") or {}
        metadata["labels"] = {**(metadata.get("labels") or {}), **selected}
        claim |= {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        claim.pop("status", None)
        found.append(claim)
    return found


def claim_owner(owner: Object, ordinal: int, pod: Object | None) -> Object | None:
    """Return a claim's owner under persistentVolumeClaimRetentionPolicy, or None."""
    policy = owner["spec"].get("persistentVolumeClaimRetentionPolicy") or {}
    condemned = ordinal not in ordinals(owner)
    if condemned and policy.get("whenScaled") == "Delete":
        return pod
    return owner if policy.get("whenDeleted") == "Delete" else None


def status_of(
    owner: Object, by_ordinal: Mapping[int, Object], current: str, update: str, now_s: float
) -> Object:
    """Compute the status. The revision counters exclude terminating pods."""
    old = owner.get("status") or {}
    every = list(by_ordinal.values())
    staying = [pod for pod in every if not pods.is_deleting(pod)]
    ready = [p for p in every if pods.phase(p) == "Running" and pods.is_ready(p)]
    min_ready_s = pods.min_ready_s(owner)
    counts = {
        "readyReplicas": len(ready),
        "currentReplicas": sum(revision_of(pod) == current for pod in staying),
        "updatedReplicas": sum(revision_of(pod) == update for pod in staying),
    }
    available = sum(pods.is_available(pod, min_ready_s, now_s) for pod in ready)
    if _is_rolled_out(owner, len(every), counts["updatedReplicas"], len(ready)):
        current = update
        counts["currentReplicas"] = counts["updatedReplicas"]
    status: Object = {
        "observedGeneration": owner["metadata"].get("generation", 0),
        "replicas": len(every),
        "availableReplicas": available,
        "currentRevision": current,
        "updateRevision": update,
        "collisionCount": int(old.get("collisionCount") or 0),
    }
    status |= {name: count for name, count in counts.items() if count}
    if "conditions" in old:
        status["conditions"] = old["conditions"]
    return status


def _is_rolled_out(owner: Object, existing: int, updated: int, ready: int) -> bool:
    """Whether an update is complete. A missing pod may be one that the partition protects."""
    is_rolling = strategy(owner).get("type", "RollingUpdate") == "RollingUpdate"
    return bool(is_rolling and existing == updated == ready == len(ordinals(owner)))
