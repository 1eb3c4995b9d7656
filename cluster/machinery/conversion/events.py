"""Converts Events between core/v1 and events.k8s.io/v1, which differ only in their field names."""

from __future__ import annotations

from cluster.machinery.meta import Object

_NEW_NAMES = {
    "involvedObject": "regarding",
    "message": "note",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
    "reportingComponent": "reportingController",
}
_CORE_NAMES = {new: core for core, new in _NEW_NAMES.items()}
CORE, NEW = "v1", "events.k8s.io/v1"


def to_new(event: Object) -> Object:
    """Convert a core/v1 Event to events.k8s.io/v1, which omits all empty strings."""
    return {_NEW_NAMES.get(k, k): v for k, v in event.items() if v != ""} | {"apiVersion": NEW}


def to_core(event: Object) -> Object:
    """Convert an events.k8s.io/v1 Event to core/v1."""
    found = {_CORE_NAMES.get(k, k): v for k, v in event.items()} | {"apiVersion": CORE}
    found.setdefault("involvedObject", {})
    found.setdefault("reportingComponent", "")
    found.setdefault("reportingInstance", "")
    return found
