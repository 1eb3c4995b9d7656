"""Reads revisions, templates and sizes from a Deployment and its ReplicaSets.

This module does no I/O.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from cluster.machinery import equality, intstr, lifetimes, meta
from cluster.machinery.meta import Object
from cluster.machinery.patch import copied

HASH_LABEL = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAXIMUM = "deployment.kubernetes.io/max-replicas"
ROLLBACK_TO = "deprecated.deployment.rollback.to"
HISTORY_LENGTH_MAX = 2000
NAME_LENGTH_MAX = 253
_OWN_ANNOTATIONS = {
    "kubectl.kubernetes.io/last-applied-configuration",
    ROLLBACK_TO,
    REVISION,
    REVISION_HISTORY,
    DESIRED,
    MAXIMUM,
    *lifetimes.ANNOTATIONS,  # A rollback must not restore an earlier lifetime.
}


def wanted(obj: Object) -> int:
    """Return `spec.replicas` of a Deployment or ReplicaSet."""
    return int(obj["spec"].get("replicas", 1))


def counted(obj: Object, field: str) -> int:
    """Return a status counter, or 0 if it is omitted."""
    return int((obj.get("status") or {}).get(field) or 0)


def annotation(obj: Object, name: str) -> str:
    return str((obj["metadata"].get("annotations") or {}).get(name, ""))


def revision(obj: Object) -> int:
    text = annotation(obj, REVISION)
    return int(text) if text.isdigit() else 0


def is_rolling(deployment: Object) -> bool:
    return (deployment["spec"].get("strategy") or {}).get("type") != "Recreate"


def surge_and_unavailable(deployment: Object) -> tuple[int, int]:
    """Return maxSurge (rounded up) and maxUnavailable (rounded down), like ResolveFenceposts."""
    if not is_rolling(deployment):
        return 0, 0
    rolling = (deployment["spec"].get("strategy") or {}).get("rollingUpdate") or {}
    total = wanted(deployment)
    surge = intstr.resolve(rolling.get("maxSurge", "25%"), total, True)
    unavailable = intstr.resolve(rolling.get("maxUnavailable", "25%"), total, False)
    if surge == 0 and unavailable == 0:
        unavailable = 1
    return surge, min(unavailable, total)


def template_without_hash(owner: Object) -> Object:
    template: Object = copied(owner["spec"].get("template") or {})
    metadata = template.get("metadata") or {}
    (metadata.get("labels") or {}).pop(HASH_LABEL, None)
    return template


def same_template(one: Object, other: Object) -> bool:
    """Whether two objects have the same pod template, ignoring the hash label."""
    return bool(_comparable(one) == _comparable(other))


def _comparable(owner: Object) -> Any:
    return comparable_template(template_without_hash(owner))


def comparable_template(template: Object) -> Object:
    """Normalize a pod template. Empty structs stay: `namespaceSelector: {}` has a meaning."""
    return equality.normal_template(_without_unset(template))


def _without_unset(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _without_unset(item) for key, item in value.items() if item not in (None, [])}
    return [_without_unset(item) for item in value] if isinstance(value, list) else value


def template_hash(deployment: Object) -> str:
    """Return a ten-character hash of the template and the collision count."""
    template = template_without_hash(deployment)
    collisions = counted(deployment, "collisionCount")
    return meta.hashed(json.dumps([template, collisions], sort_keys=True), 10)


def by_age(sets: Iterable[Object]) -> list[Object]:
    """Sort ReplicaSets by creation time and then by name."""
    return sorted(sets, key=lambda s: (s["metadata"]["creationTimestamp"], s["metadata"]["name"]))


def find_new(deployment: Object, sets: Sequence[Object]) -> Object | None:
    """Return the oldest ReplicaSet with the Deployment's current template, or None."""
    wanted_template = _comparable(deployment)
    return next((s for s in by_age(sets) if _comparable(s) == wanted_template), None)


def find_old(new: Object | None, sets: Sequence[Object]) -> list[Object]:
    uid = new["metadata"]["uid"] if new else None
    return [s for s in sets if s["metadata"]["uid"] != uid]


def active(sets: Iterable[Object]) -> list[Object]:
    return [s for s in sets if wanted(s) > 0]


def copied_annotations(deployment: Object, old: Mapping[str, str]) -> dict[str, str]:
    """Return a ReplicaSet's annotations merged with its Deployment's, such as the change cause."""
    given = deployment["metadata"].get("annotations") or {}
    return {**old, **{k: v for k, v in given.items() if k not in _OWN_ANNOTATIONS}}


def with_revision(annotations: Mapping[str, str], number: int) -> dict[str, str]:
    """Return a ReplicaSet's annotations with its revision raised to `number`.

    The previous revision is appended to the revision history annotation.
    """
    result = dict(annotations)
    old = result.get(REVISION, "")
    if old.isdigit() and int(old) >= number:
        return result
    if old:
        history = result.get(REVISION_HISTORY, "")
        history = f"{history},{old}" if history else old
        if len(history) > HISTORY_LENGTH_MAX:
            history = history[-HISTORY_LENGTH_MAX - 1 :].partition(",")[2]
        result[REVISION_HISTORY] = history
    return result | {REVISION: str(number)}


def rollback_target(deployment: Object, sets: Sequence[Object]) -> Object | None:
    """Return the ReplicaSet that the rollback annotation names. 0 is the previous revision."""
    number = int(annotation(deployment, ROLLBACK_TO))
    if number == 0:
        return sorted(sets, key=revision)[-2] if len(sets) > 1 else None
    return next((each for each in sets if revision(each) == number), None)


def rolled_back(deployment: Object, target: Object | None) -> Object:
    """Return the Deployment without its rollback annotation, and with the target's template."""
    changed = copy.deepcopy(deployment)
    annotations = changed["metadata"]["annotations"]
    del annotations[ROLLBACK_TO]
    if target is not None and not same_template(deployment, target):
        own = {key: text for key, text in annotations.items() if key in _OWN_ANNOTATIONS}
        changed["metadata"]["annotations"] = copied_annotations(target, own)
        changed["spec"]["template"] = template_without_hash(target)
    return changed


def size_annotations(deployment: Object) -> dict[str, str]:
    """Return the annotations that record the Deployment's size, for proportional scaling."""
    surge, _ = surge_and_unavailable(deployment)
    return {DESIRED: str(wanted(deployment)), MAXIMUM: str(wanted(deployment) + surge)}


def new_replica_set(deployment: Object, replicas: int, number: int) -> Object:
    """Build the ReplicaSet for the current template."""
    digest = template_hash(deployment)
    metadata = deployment["metadata"]
    spec = deployment["spec"]
    template = template_without_hash(deployment)
    template.setdefault("metadata", {}).setdefault("labels", {})[HASH_LABEL] = digest
    selector = copy.deepcopy(spec.get("selector") or {})
    selector.setdefault("matchLabels", {})[HASH_LABEL] = digest
    annotations = with_revision(copied_annotations(deployment, {}), number)
    own = {
        "replicas": replicas,
        "minReadySeconds": spec.get("minReadySeconds"),
        "selector": selector,
        "template": template,
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": f"{metadata['name'][: NAME_LENGTH_MAX - len(digest) - 1]}-{digest}",
            "namespace": metadata["namespace"],
            "labels": dict(template["metadata"]["labels"]),
            "annotations": annotations | size_annotations(deployment),
            "ownerReferences": [meta.owner_reference(deployment)],
        },
        "spec": {name: value for name, value in own.items() if value is not None},
    }
