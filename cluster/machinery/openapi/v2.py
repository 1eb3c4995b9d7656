"""Builds the single OpenAPI v2 (Swagger) document, for kubectl before 1.27."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from cluster.machinery.openapi import custom, operations, schemas
from cluster.machinery.openapi.custom import CustomSchema, Names
from cluster.machinery.resources import Resource


def document(
    resources: Sequence[Resource],
    release: str,
    schemas_of_custom: Sequence[CustomSchema] = (),
    describe: schemas.Describe | None = None,
) -> dict[str, Any]:
    """Build the OpenAPI v2 document for the given resources."""
    build = partial(_operation, named=custom.names(schemas_of_custom))
    paths, names = operations.render(resources, _path_parameters, build)
    own = custom.definitions(schemas_of_custom, _reference, version_2=True)
    return {
        "swagger": "2.0",
        "info": {"title": "Kubernetes", "version": release},
        "paths": paths,
        "definitions": {
            schemas.public_name(name): schemas.of_type(name, _reference, describe) for name in names
        }
        | own,
    }


def _reference(name: str) -> str:
    return f"#/definitions/{name}"


def _path_parameters(operation: operations.Operation) -> list[dict[str, Any]]:
    return [
        {"name": name, "in": "path", "required": True, "type": "string"}
        for name in operation.path_parameters
    ]


def _operation(operation: operations.Operation, named: Names) -> dict[str, Any]:
    parameters = [_query(name) for name in operation.query_parameters]
    if operation.sends:
        body = custom.refer(operation.sends, named, _reference)
        body = {"type": "object"} if operation.method == "patch" else body
        parameters.append({"name": "body", "in": "body", "required": True, "schema": body})
    answer = custom.refer(operation.answers, named, _reference)
    return {
        "operationId": operation.operation_id,
        "consumes": list(
            operations.patch_types(operation, named)
            if operation.method == "patch"
            else operations.BODY_TYPES
        ),
        "produces": ["application/json"],
        "parameters": parameters,
        "responses": {
            **{
                str(code): {"description": text, "schema": answer} for code, text in operation.codes
            },
            "401": {"description": "Unauthorized"},
        },
        "x-kubernetes-action": operation.action,
        "x-kubernetes-group-version-kind": schemas.gvk(*operation.gvk),
    }


def _query(name: str) -> dict[str, Any]:
    kind = operations.PARAMETER_TYPES.get(name, "string")
    text = operations.PARAMETER_TEXTS[name]
    return {"name": name, "in": "query", "type": kind, "description": text}
