"""Computes the APIServices for locally served APIs, like upstream's autoregister controller."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from cluster.machinery.apiservices import order
from cluster.machinery.meta import Object

LABEL = "kube-aggregator.kubernetes.io/automanaged"
ON_START, ALWAYS = "onstart", "true"
"""Built-in APIs are registered once at startup. Those of custom resources follow their CRDs."""


@dataclass(frozen=True, slots=True)
class Changes:
    """The APIServices to create, update and delete so that each served group version has one."""

    create: tuple[Object, ...]
    update: tuple[Object, ...]
    delete: tuple[str, ...]


def name_of(group: str, version: str) -> str:
    return f"{version}.{group}"


def local(group: str, version: str, kind: str) -> Object:
    """Build the APIService of a local group version. `kind` is ON_START or ALWAYS."""
    priority = order.of(group, version)
    return {
        "kind": "APIService",
        "apiVersion": "apiregistration.k8s.io/v1",
        "metadata": {"name": name_of(group, version), "labels": {LABEL: kind}},
        "spec": {
            **({"group": group} if group else {}),
            "version": version,
            "groupPriorityMinimum": priority.group,
            "versionPriority": priority.version,
        },
    }


def changes(wanted: Mapping[str, Object], held: Mapping[str, Object], starting: bool) -> Changes:
    """Compute the changes that turn the existing APIServices into the desired ones.

    APIServices without the automanaged label are ignored. ON_START objects are created and repaired
    only while `starting` is true.
    """
    create, update, delete = [], [], []
    for name, obj in wanted.items():
        now, kind = held.get(name), obj["metadata"]["labels"][LABEL]
        if kind == ON_START and not starting:
            continue
        if now is None:
            create.append(obj)
        elif managed(now) and now["spec"] != obj["spec"]:
            update.append(obj)
    for name, now in held.items():
        kind = managed(now)
        if name not in wanted and (kind == ALWAYS or (kind == ON_START and starting)):
            delete.append(name)
    return Changes(tuple(create), tuple(update), tuple(delete))


def managed(obj: Object) -> str:
    """Return an APIService's automanaged label (ON_START or ALWAYS), or "" if it has none."""
    found = (obj["metadata"].get("labels") or {}).get(LABEL, "")
    return found if found in (ON_START, ALWAYS) else ""
