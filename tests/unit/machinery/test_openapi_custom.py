"""Custom resources as both versions of OpenAPI publish them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from cluster.machinery import openapi
from cluster.machinery.resources import Resource

Schema = dict[str, Any]

VERBS = ("create", "delete", "get", "list", "patch", "update")
FOO = Resource("example.com", "v1", "foos", "Foo", True, "foo", (), (), VERBS, ())
NAME = "com.example.v1.Foo"
OPEN = {"x-kubernetes-preserve-unknown-fields": True}
TEXT = {"type": "string"}
GVK = {
    "x-kubernetes-group-version-kind": [{"group": "example.com", "kind": "Foo", "version": "v1"}]
}


def published(raw: Schema) -> tuple[Schema, Schema]:
    """The kind's schema in version 2 and in version 3."""
    custom = [openapi.CustomSchema(FOO, raw)]
    second = openapi.v2_document([FOO], "v1", custom)["definitions"][NAME]
    third = openapi.v3_document([FOO], "v1", custom)["components"]["schemas"][NAME]
    return second, third


def below(raw: Schema) -> tuple[Schema, Schema]:
    """As `published`, of a field of the kind."""
    second, third = published({"type": "object", "properties": {"x": raw}})
    return second["properties"]["x"], third["properties"]["x"]


def test_the_fields_of_every_object_are_described() -> None:
    for document in published({"type": "object", "description": "For tests"}):
        fields = document["properties"]
        assert list(fields) == ["apiVersion", "kind", "metadata"]
        assert all(field["description"] for field in fields.values())
        assert document["description"] == "For tests"


def test_a_root_that_keeps_unknown_fields_is_open_to_old_clients() -> None:
    """kubectl would reject fields that a schema's properties do not list."""
    second, third = published({"type": "object", "properties": {"spec": TEXT}, **OPEN})
    assert second == {"type": "object", **GVK}
    assert list(third["properties"]) == ["spec", "apiVersion", "kind", "metadata"]


def test_constraints_that_version_2_cannot_express_are_omitted() -> None:
    struct = {"type": "object", "properties": {"y": TEXT}}
    assert below({**struct, **OPEN, "description": "Any"}) == (
        {"description": "Any", **OPEN}, {**struct, **OPEN, "description": "Any"},
    )  # fmt: skip
    assert below({**struct, "nullable": True})[0] == {}
    needs = {"type": "object", "properties": {"y": {**TEXT, "nullable": True}}, "required": ["y"]}
    assert "required" not in below(needs)[0]
    either = {"x-kubernetes-int-or-string": True}
    assert below(either) == (either, {**either, "anyOf": [{"type": "integer"}, TEXT]})


def test_an_embedded_object_has_the_standard_object_fields() -> None:
    embedded = {"type": "object", "x-kubernetes-embedded-resource": True, "properties": {"a": TEXT}}
    for document in below(embedded):
        assert list(document["properties"]) == ["a", "apiVersion", "kind", "metadata"]
        assert document["required"] == ["kind", "apiVersion"]


def empties(value: Any, *path: str) -> Iterator[tuple[str, ...]]:
    """Yield the paths of empty lists and maps."""
    if isinstance(value, dict | list) and not value:
        yield path
    for name, item in value.items() if isinstance(value, dict) else ():
        yield from empties(item, *path, name)
    for item in value if isinstance(value, list) else ():
        yield from empties(item, *path)


def test_a_document_round_trips_through_go_clients() -> None:
    """Go clients omit empty values."""
    custom = [openapi.CustomSchema(FOO, {"type": "object", "required": [], "properties": {}})]
    document = openapi.v3_document([FOO], "v1", custom)
    assert list(empties(document)) == []
