"""The paths of the fields behind `/scale`: desired replicas, actual replicas and selector."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from cluster.machinery import selectors
from cluster.machinery.meta import Object

API_VERSION, KIND = "autoscaling/v1", "Scale"
_COPIED = ("name", "namespace", "uid", "resourceVersion", "creationTimestamp")


@dataclass(frozen=True, slots=True)
class ScalePaths:
    """The field paths that back a kind's `/scale` subresource. The selector path may be empty."""

    spec_replicas: tuple[str, ...]
    status_replicas: tuple[str, ...]
    selector: tuple[str, ...] = ()

    def scale_of(self, obj: Object, unset: int | None = None) -> Object:
        """Return the autoscaling/v1 Scale of an object.

        If the object has no replica count, use `unset`, or raise KeyError if that is None.
        """
        metadata = obj["metadata"]
        replicas = at(obj, self.spec_replicas)
        replicas = unset if replicas is None else replicas
        if replicas is None:
            raise KeyError("." + ".".join(self.spec_replicas))
        status = {"replicas": at(obj, self.status_replicas) or 0}
        found = at(obj, self.selector) if self.selector else None
        if obj["kind"] == "ReplicationController":  # whose selector is a plain map
            found = {"matchLabels": found or {}}
        selector = _selector_text(found)
        if selector:
            status["selector"] = selector
        return {
            "kind": KIND,
            "apiVersion": API_VERSION,
            "metadata": {k: metadata[k] for k in _COPIED if k in metadata},
            "spec": {"replicas": replicas} if replicas else {},
            "status": status,
        }

    def set_replicas(self, obj: Object, replicas: int) -> None:
        """Set the desired replicas in place."""
        place = obj
        for name in self.spec_replicas[:-1]:
            place = place.setdefault(name, {})
        place[self.spec_replicas[-1]] = replicas


WORKLOAD = ScalePaths(("spec", "replicas"), ("status", "replicas"), ("spec", "selector"))


def at(obj: Any, path: tuple[str, ...]) -> Any:
    """Return the value at a path of field names, or None."""
    for name in path:
        obj = obj.get(name) if isinstance(obj, Mapping) else None
    return obj


def _selector_text(found: Any) -> str:
    """Format a workload's LabelSelector as text. A custom resource's selector is already text."""
    if not isinstance(found, Mapping):
        return str(found or "")
    terms = [(key, f"{key}={value}") for key, value in (found.get("matchLabels") or {}).items()]
    expressions = selectors.from_object({"matchExpressions": found.get("matchExpressions")})
    for each in expressions.requirements:
        listed = f"{each.key} {each.operator} ({','.join(sorted(each.values))})"
        terms.append((each.key, listed if each.values else str(each)))
    return ",".join(text for _, text in sorted(terms, key=lambda term: term[0]))
