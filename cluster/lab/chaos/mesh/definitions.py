"""Defines and validates the supported Chaos Mesh kinds. This module does no I/O."""

from __future__ import annotations

import json
from collections.abc import Iterable
from functools import cache
from importlib import resources

from cluster.machinery.codec import yaml_codec
from cluster.machinery.config_files import FieldError
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object

GROUP = "chaos-mesh.org"
API_VERSION = f"{GROUP}/v1alpha1"
CHAOS = {
    "PodChaos": "podChaos", "NetworkChaos": "networkChaos", "StressChaos": "stressChaos",
    "IOChaos": "ioChaos", "TimeChaos": "timeChaos", "DNSChaos": "dnsChaos",
    "HTTPChaos": "httpChaos",
}  # fmt: skip
FIELDS = CHAOS | {"StatusCheck": "statusCheck", "Schedule": "schedule", "Workflow": "workflow"}
"""Every kind, and the field that holds its spec in a Schedule or in a Workflow's template."""
MARK = "Defined by raykube, which runs the object as an experiment."
"""The description of our schemas. It disappears if other definitions are applied over ours."""
TEMPLATES_MAX = 200
_OTHER_CHAOS = ("aws", "azure", "block", "gcp", "jvm", "kernel", "physicalmachine")
_COLUMNS = (
    {"name": "Verdict", "type": "string", "jsonPath": ".status.verdict"},
    {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
    {"name": "Reason", "type": "string", "jsonPath": ".status.reasons[0]", "priority": 1},
)


def plural(kind: str) -> str:
    return kind.lower() + ("" if kind in CHAOS else "s")


def is_ours(crd: Object) -> bool:
    schemas = (
        each.get("schema", {}).get("openAPIV3Schema", {}) for each in crd["spec"]["versions"]
    )
    return all(schema.get("description") == MARK for schema in schemas)


def definition(kind: str) -> Object:
    status = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = {
        "type": "object", "description": MARK, "required": ["spec"],
        "properties": {"spec": _spec(kind), "status": status},
    }  # fmt: skip
    version = {
        "name": "v1alpha1", "served": True, "storage": True, "subresources": {"status": {}},
        "additionalPrinterColumns": [*_COLUMNS], "schema": {"openAPIV3Schema": schema},
    }  # fmt: skip
    names = {"kind": kind, "plural": plural(kind), "categories": ["chaos-mesh"]}
    names |= {"shortNames": ["wf"]} if kind == "Workflow" else {}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural(kind)}.{GROUP}"},
        "spec": {"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]},
    }


def validated(given: Object) -> Object:
    """Return a copy of an object with its defaults. Raises ValueError."""
    kind = given.get("kind")
    if not isinstance(kind, str) or kind not in FIELDS:
        problem = f"the kind {kind} is not supported" if kind else "the kind is missing"
        raise FieldError("kind", f"{problem}; use {', '.join(FIELDS)}")
    return _documents(kind).read(given)


@cache
def _documents(kind: str) -> Documents:
    return Documents(json.dumps(definition(kind)).encode())


@cache
def _parts() -> Object:
    parts: Object = yaml_codec.decode(
        resources.files(__package__).joinpath("schema.yaml").read_bytes()
    )
    return parts


def _spec(kind: str) -> Object:
    if kind == "Schedule":
        return _one_of("Schedule", "type", [*CHAOS, "Workflow"])
    if kind != "Workflow":
        return {"type": "object", **_parts()[kind]}
    steps = ["Serial", "Parallel", "Suspend", "Schedule", "StatusCheck", *CHAOS]
    template = _one_of("Template", "templateType", steps)
    templates = {"type": "array", "maxItems": TEMPLATES_MAX, "items": template}
    properties = {"entry": {"type": "string"}, "templates": templates}
    return {"type": "object", "required": ["entry", "templates"], "properties": properties}


def _one_of(part: str, type_field: str, types: Iterable[str]) -> Object:
    """Return the schema of an object that contains one nested spec, such as a Schedule.

    The field `type_field` selects the kind of the nested spec from `types`.
    """
    properties = _parts()[part]["properties"] | {type_field: {"type": "string", "enum": [*types]}}
    properties |= {f"{name}Chaos": _parts()["unsupported"] for name in _OTHER_CHAOS}
    for kind in (each for each in types if each in FIELDS):
        is_nested = kind == "Schedule"
        properties[FIELDS[kind]] = _one_of(kind, "type", CHAOS) if is_nested else _spec(kind)
    return {"type": "object", "required": _parts()[part]["required"], "properties": properties}
