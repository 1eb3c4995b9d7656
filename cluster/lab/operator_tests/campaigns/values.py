"""Chooses values for a field from its schema, its name and its current value.

Embedded Kubernetes types are recognized by their properties, because a CRD does not name them.
This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from cluster.machinery import structural
from cluster.machinery.meta import Object
from cluster.machinery.structural import values as validation
from cluster.machinery.validators.field import ErrorList

TEXT, IMAGE, KEY = "example", "example.com:5000/app:2.0", "example.com/key"
_AMOUNT = re.compile(r"(\d{1,9})([KMGT]i?B?|k|ms?|[shd%])?")
_VERSION = re.compile(r"((?:.*:)?v?\d+(?:\.\d+)*\.)(\d{1,9})(.*)")
_FORMATS = {"date-time": "2030-01-01T00:00:00Z", "byte": "ZXhhbXBsZQ==", "ipv4": "192.0.2.1"}
_STRINGS = {
    "pullpolicy$": ("Always", "Never"),
    "servicetype$": ("NodePort", "ClusterIP"),
    "trafficpolicy$": ("Local", "Cluster"),
    "priorityclassname$": ("system-cluster-critical",),
    "serviceaccount(name)?$": ("default",),
    "dnspolicy$": ("Default", "ClusterFirst"),
    "protocol$": ("TCP", "UDP"),
    "accessmodes$": ("ReadWriteOnce", "ReadWriteOncePod"),
    "volumemode$": ("Block", "Filesystem"),
    "loglevel$": ("debug", "info"),
    "image$": (IMAGE,),
    "(path|dir)$": ("/example",),
    "(url|endpoint)$": ("http://example.invalid",),
    "schedule$": ("0 0 1 1 *",),
    "(interval|timeout|duration|period)$": ("30s",),
    "(memory|storage|size)$": ("2Gi",),
}
"""Values for the field names that Kubernetes' API conventions have made common."""


@dataclass(frozen=True)
class KnownType:
    """A Kubernetes type. With the value `unschedulable`, no node can run a pod."""

    properties: str
    value: Object
    unschedulable: Object | None = None


def _affinity(operator: str) -> Object:
    term = {"matchExpressions": [{"key": KEY, "operator": operator}]}
    required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}
    return {"nodeAffinity": required}


def _resources(cpu: str) -> Object:
    return {key: {"cpu": cpu, "memory": "384Mi"} for key in ("requests", "limits")}


_STORAGE = {"requests": {"storage": "3Gi"}}
_NODE_SELECTOR = KnownType("", {"kubernetes.io/os": "linux"}, {KEY: "absent"})
_TYPES = (
    KnownType("nodeAffinity podAffinity", _affinity("DoesNotExist"), _affinity("Exists")),
    KnownType("limits requests", _resources("300m"), _resources("9999")),
    KnownType("effect key operator tolerationSeconds", {"key": KEY, "operator": "Exists"}),
    KnownType("fsGroup runAsUser", {"fsGroup": 1234, "runAsUser": 1234}),
    KnownType("capabilities runAsUser", {"runAsUser": 1234}),
    KnownType("exec httpGet periodSeconds", {"exec": {"command": ["true"]}, "periodSeconds": 7}),
    KnownType("postStart preStop", {"preStop": {"exec": {"command": ["true"]}}}),
    KnownType("name value valueFrom", {"name": "EXAMPLE", "value": TEXT}),
    KnownType("configMapRef secretRef prefix", {"configMapRef": {"name": TEXT, "optional": True}}),
    # The API server adds a default to this source, which an operator may take for a difference.
    KnownType(
        "name emptyDir configMap", {"name": TEXT, "configMap": {"name": TEXT, "optional": True}}
    ),
    KnownType("name emptyDir hostPath secret", {"name": TEXT, "emptyDir": {}}),
    KnownType("name image volumeMounts stdin", {"name": TEXT, "image": IMAGE}),
    KnownType("containerPort hostPort", {"name": TEXT, "containerPort": 8123}),
    KnownType("matchLabels matchExpressions", {"matchLabels": {KEY: TEXT}}),
    KnownType("hostnames ip", {"ip": "192.0.2.1", "hostnames": ["example.invalid"]}),
    KnownType("nameservers searches", {"searches": ["example.invalid"]}),
    KnownType(
        "accessModes resources volumeName",
        {"accessModes": ["ReadWriteOnce"], "resources": _STORAGE},
    ),
    KnownType(
        "maxSkew topologyKey",
        {
            "maxSkew": 1,
            "topologyKey": "kubernetes.io/hostname",
            "whenUnsatisfiable": "ScheduleAnyway",
        },
    ),
)


def known_type(name: str, schema: Object, current: Any = None) -> KnownType | None:
    properties = set(schema.get("properties", ()))
    if name == "nodeSelector" and not properties:
        return _NODE_SELECTOR
    match current:
        case {"requests": {"storage": _}}:
            return KnownType("", _STORAGE)
    return next((each for each in _TYPES if properties.issuperset(each.properties.split())), None)


def type_of(schema: Object, current: Any = None) -> str:
    """Return a field's JSON type. Without a schema, the current value decides."""
    names = {bool: "boolean", int: "integer", float: "number", list: "array", dict: "object"}
    return str(schema.get("type") or names.get(type(current), "string"))


def alternatives(name: str, schema: Object, current: Any = None) -> Iterator[Any]:
    """Yield values for a field, the most plausible first. Some may be invalid or unchanged."""
    yield from schema.get("enum", ())
    if known := known_type(name, schema, current):
        yield known.value
    match type_of(schema, current):
        case "boolean":
            yield not current
        case "integer" | "number":
            step = schema.get("multipleOf", 1)
            usual = (
                8123
                if name.lower().endswith("port")
                else max(2 * step, schema.get("minimum", 0) + step)
            )
            first = usual if current is None else current + step
            yield from (first, first + step, first - step)
        case "array":
            items = alternatives(name, schema.get("items") or {})
            yield from ([item] * min(100, schema.get("minItems") or 1) for item in items)
        case "object":
            yield minimal(schema, also=("name",))
            yield minimal(schema)
        case _:
            yield from _strings(name, schema, current or "")


def has_syntax(name: str, current: str) -> bool:
    """Return whether an operator is likely to parse a string, such as a version or a quantity."""
    return bool(next(_strings(name, {}, current)) not in (TEXT, f"{current}-b"))


def _strings(name: str, schema: Object, current: str) -> Iterator[Any]:
    if amount := _AMOUNT.fullmatch(current):
        yield f"{int(amount[1]) * 2 or 1}{amount[2] or ''}"
    if version := _VERSION.fullmatch(current):
        yield f"{version[1]}{int(version[2]) + 1}{version[3]}"
    if schema.get("format") in _FORMATS:
        yield _FORMATS[schema["format"]]
    for pattern, texts in _STRINGS.items():
        if re.search(pattern, name, re.IGNORECASE):
            yield from texts
    if schema.get("x-kubernetes-int-or-string"):
        yield 1
    if current:
        yield from (f"{current}-b", f"{current}b")
    yield from (TEXT, "30s", "2Gi", "2GB", "1", "1.2.3")


def minimal(schema: Object, also: tuple[str, ...] = ()) -> Object:
    """Return an object with only the required fields, and those in `also` that it can have."""
    return {
        name: _first_valid(name, child)
        for name, child in schema.get("properties", {}).items()
        if name in (*schema.get("required", ()), *also) and "default" not in child
    }


def _first_valid(name: str, schema: Object) -> Any:
    node = structural.parse(schema)
    for value in (candidates := [*alternatives(name, schema)]):
        validation.validate(value, node, errors := ErrorList())
        if not errors:
            return value
    return candidates[0]
