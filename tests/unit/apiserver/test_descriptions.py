"""The descriptions of types and fields in `kubectl explain`."""

from __future__ import annotations

from cluster.apiserver.descriptions import Descriptions
from cluster.machinery import schema
from cluster.machinery.openapi import schemas

UNTOLD = {"kind", "apiVersion"}
"""These have the same description everywhere, which the models omit for small types."""


def test_nearly_every_field_of_the_api_is_described() -> None:
    known = Descriptions()
    fields = [
        (name, part)
        for name in schema._rows()
        if name.startswith("k8s.io.api.")
        for part in schema.definition(name).fields
        if part not in UNTOLD
    ]
    untold = [(name, part) for name, part in fields if part not in known.of(name).fields]
    assert len(fields) > 2000
    assert len(untold) < len(fields) / 50, untold


def test_descriptions_keep_paragraphs_and_drop_line_breaks() -> None:
    text = Descriptions().of("k8s.io.api.core.v1.Container").fields["args"]
    assert text.startswith("Arguments to the entrypoint. The container image's CMD is used if this")
    assert "\n" not in text.strip()


def test_types_of_other_groups_have_no_description() -> None:
    assert Descriptions().of("example.com.v1.Widget").text == ""


def test_the_description_of_an_enumeration_lists_its_values() -> None:
    found = schemas.of_type("k8s.io.api.apps.v1.DeploymentStrategy", str, Descriptions().of)
    listed = 'Possible enum values:\n - `"Recreate"`\n - `"RollingUpdate"`'
    assert found["properties"]["type"]["description"].endswith(listed)
