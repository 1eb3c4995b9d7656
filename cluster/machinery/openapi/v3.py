"""Builds the OpenAPI v3 documents, one per group version, which kubectl 1.27 and later use."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from cluster.machinery import schema
from cluster.machinery.openapi import custom, operations, schemas
from cluster.machinery.openapi.custom import CustomSchema, Names
from cluster.machinery.resources import Resource


def paths_by_group_version(resources: Sequence[Resource]) -> dict[str, list[Resource]]:
    """Group resources by their key in the OpenAPI v3 index, such as `api/v1` or `apis/apps/v1`."""
    groups: dict[str, list[Resource]] = {}
    for resource in resources:
        root = f"apis/{resource.api_version}" if resource.group else f"api/{resource.version}"
        groups.setdefault(root, []).append(resource)
    return groups


def document(
    resources: Sequence[Resource],
    release: str,
    schemas_of_custom: Sequence[CustomSchema] = (),
    describe: schemas.Describe | None = None,
) -> dict[str, Any]:
    """Build the OpenAPI v3 document for the resources of one group version."""
    build = partial(_operation, named=custom.names(schemas_of_custom))
    paths, names = operations.render(resources, _path_parameters, build)
    own = custom.definitions(schemas_of_custom, _reference)
    return {
        "openapi": "3.0.0",
        "info": {"title": "Kubernetes", "version": release},
        "paths": paths,
        "components": {
            "schemas": {schemas.public_name(name): _of_type(name, describe) for name in names} | own
        },
    }


_EITHER = {schema.QUANTITY: ("string", "number"), schema.INT_OR_STRING: ("integer", "string")}
"""Union types, which only v3 can express."""


def _of_type(name: str, describe: schemas.Describe | None) -> dict[str, Any]:
    """Return a type's schema. In v3, a reference with siblings is wrapped in `allOf`."""
    document = schemas.of_type(name, _reference, describe)
    if name in _EITHER:
        del document["type"]
        return document | {"oneOf": [{"type": each} for each in _EITHER[name]]}
    for field, entry in document.get("properties", {}).items():
        if "$ref" in entry and len(entry) > 1:
            rest = {key: value for key, value in entry.items() if key != "$ref"}
            document["properties"][field] = {**rest, "allOf": [{"$ref": entry["$ref"]}]}
    return document


def _reference(name: str) -> str:
    return f"#/components/schemas/{name}"


def _path_parameters(operation: operations.Operation) -> list[dict[str, Any]]:
    return [
        {"name": name, "in": "path", "required": True, "schema": {"type": "string"}}
        for name in operation.path_parameters
    ]


def _operation(operation: operations.Operation, named: Names) -> dict[str, Any]:
    answer = {"schema": custom.refer(operation.answers, named, _reference)}
    built: dict[str, Any] = {
        "operationId": operation.operation_id,
        "parameters": [_query(name) for name in operation.query_parameters],
        "responses": {
            **{
                str(code): {"description": text, "content": {"application/json": answer}}
                for code, text in operation.codes
            },
            "401": {"description": "Unauthorized"},
        },
        "x-kubernetes-action": operation.action,
        "x-kubernetes-group-version-kind": schemas.gvk(*operation.gvk),
    }
    if operation.sends:
        built["requestBody"] = {"required": True, "content": _content(operation, named)}
    elif operation.method == "delete":
        options = {"$ref": _reference(schemas.public_name(operations.DELETE_OPTIONS))}
        built["requestBody"] = {"content": {"application/json": {"schema": options}}}
    return built


def _content(operation: operations.Operation, named: Names) -> dict[str, Any]:
    if operation.method == "patch":
        media_types = operations.patch_types(operation, named)
        return {media: {"schema": {"type": "object"}} for media in media_types}
    assert operation.sends is not None
    sent = {"schema": custom.refer(operation.sends, named, _reference)}
    return dict.fromkeys(operations.BODY_TYPES, sent)


def _query(name: str) -> dict[str, Any]:
    kind = operations.PARAMETER_TYPES.get(name, "string")
    schema = {"type": kind, "uniqueItems": True}
    text = operations.PARAMETER_TEXTS[name]
    return {"name": name, "in": "query", "description": text, "schema": schema}
