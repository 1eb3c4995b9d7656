"""Decides which objects match a quota's scopes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from cluster.machinery import qos
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

AFFINITIES = ("podAffinity", "podAntiAffinity")


def counts(quota: Object, resource: Resource, obj: Object) -> bool:
    """Return whether the quota's scopes match the object. Most scopes match only pods."""
    spec = quota.get("spec") or {}
    terms = [{"scopeName": name, "operator": "Exists"} for name in spec.get("scopes") or ()]
    terms += (spec.get("scopeSelector") or {}).get("matchExpressions") or ()
    if not terms:
        return True
    key = (resource.group, resource.plural)
    if key == ("", "pods"):
        return all(_pod(term, obj.get("spec") or {}) for term in terms)
    if key == ("", "persistentvolumeclaims"):
        return all(_claim(term, obj) for term in terms)
    return False


def changes_scopes(resource: Resource, new: Object, old: Object) -> bool:
    """Return whether an update can change the quota scopes that the object matches."""
    if (resource.group, resource.plural) == ("", "pods"):
        return _has_deadline(new.get("spec") or {}) != _has_deadline(old.get("spec") or {})
    if (resource.group, resource.plural) == ("", "persistentvolumeclaims"):
        return _attributes_classes(new) != _attributes_classes(old)
    return False


def _has_deadline(spec: Object) -> bool:
    return (spec.get("activeDeadlineSeconds") or 0) > 0


def _pod(term: Mapping[str, Any], spec: Object) -> bool:
    match term["scopeName"]:
        case "Terminating":
            return _has_deadline(spec)
        case "NotTerminating":
            return not _has_deadline(spec)
        case "BestEffort":
            return qos.class_of(spec) == "BestEffort"
        case "NotBestEffort":
            return qos.class_of(spec) != "BestEffort"
        case "PriorityClass":
            return _selects(term, spec.get("priorityClassName") or "")
        case "CrossNamespacePodAffinity":
            return _crosses(spec.get("affinity") or {})
    return False


def _claim(term: Mapping[str, Any], claim: Object) -> bool:
    if term["scopeName"] != "VolumeAttributesClass":
        return False
    return any(_selects(term, name) for name in _attributes_classes(claim) or {""})


def _attributes_classes(claim: Object) -> set[str]:
    """Return a claim's VolumeAttributesClasses: both the old and the new during a modification."""
    status = claim.get("status") or {}
    target = (status.get("modifyVolumeStatus") or {}).get("targetVolumeAttributesClassName")
    wanted = (claim.get("spec") or {}).get("volumeAttributesClassName")
    found = {wanted, status.get("currentVolumeAttributesClassName"), target}
    return {name for name in found if name}


def _selects(term: Mapping[str, Any], value: str) -> bool:
    values = term.get("values") or ()
    match term.get("operator"):
        case "Exists":
            return bool(value)
        case "DoesNotExist":
            return not value
        case "In":
            return value in values
    return value not in values


def _crosses(affinity: Object) -> bool:
    """Return whether the affinity refers to pods in other namespaces."""
    for kind in AFFINITIES:
        found = affinity.get(kind) or {}
        terms = [*(found.get("requiredDuringSchedulingIgnoredDuringExecution") or ())]
        for weighted in found.get("preferredDuringSchedulingIgnoredDuringExecution") or ():
            terms.append(weighted.get("podAffinityTerm") or {})
        if any(t.get("namespaces") or t.get("namespaceSelector") is not None for t in terms):
            return True
    return False
