"""Warnings about custom resources and CRDs. An update reports only the problems that it adds."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from cluster.machinery import jsonpath
from cluster.machinery.meta import Object
from cluster.machinery.structural import formats
from cluster.machinery.validators.metadata import STANDARD_FINALIZERS
from cluster.machinery.warnings.found import MAX_WARNINGS, WarningList

_RULES = "x-kubernetes-validations"
_NUMBER_FORMATS = {"integer": ("int32", "int64"), "number": ("float", "double")}


def of_finalizers(new: Object, old: Object | None) -> list[str]:
    """Warn about finalizer names without a domain."""
    found = WarningList()
    if finalizers := new["metadata"].get("finalizers"):
        known = (old["metadata"].get("finalizers") if old else None) or ()
        for name in sorted(set(finalizers).difference(known, STANDARD_FINALIZERS)):
            if "/" not in name:
                path = " including a path (/)" if "." in name else ""
                found.add(
                    "metadata.finalizers",
                    f'"{name}": prefer a domain-qualified finalizer name{path} to avoid accidental '
                    "conflicts with other finalizer writers",
                )
    return found


def of_definition(new: Object, old: Object | None) -> list[str]:
    """Warn about the parts of a CRD that have no effect."""
    known = set(_ignored_parts(old or {}))
    return [text for text in dict.fromkeys(_ignored_parts(new)) if text not in known][:MAX_WARNINGS]


def _ignored_parts(definition: Object) -> Iterator[str]:
    versions = (definition.get("spec") or {}).get("versions") or ()
    for version in versions:
        for column in version.get("additionalPrinterColumns") or ():
            try:
                jsonpath.parse(column.get("jsonPath") or "")
            except jsonpath.PathError as error:
                yield f"the printer column {column.get('name')!r} stays empty: jsonPath: {error}"
    roots = [(version.get("schema") or {}).get("openAPIV3Schema") for version in versions]
    for node in _schemas(roots):
        name = node.get("format")
        if (
            isinstance(name, str)
            and name
            and not _is_recognized(name, node.get("type") or "string")
        ):
            yield f'unrecognized format "{name}"'
        if node.get("type") == "object" and _has_rules(node.get("items")):
            yield f"Kubernetes rejects resources with {_RULES} under an object's items"


def _has_rules(items: object) -> bool:
    # JSON Schema also allows a list of schemas here.
    roots = items if isinstance(items, list) else [items]
    return any(_RULES in node for node in _schemas(roots))


def _schemas(roots: Iterable[object]) -> Iterator[Object]:
    """Yield these schemas and all schemas that are nested in them."""
    pending = list(roots)
    while pending:
        node = pending.pop()
        if not isinstance(node, dict):
            continue
        yield node
        pending += [node.get(keyword) for keyword in ("items", "additionalProperties", "not")]
        pending += (node.get("properties") or {}).values()
        for keyword in ("allOf", "anyOf", "oneOf"):
            pending += node.get(keyword) or ()


def _is_recognized(name: str, type_: str) -> bool:
    return formats.is_known(name) if type_ == "string" else name in _NUMBER_FORMATS.get(type_, ())
