"""Manifests are read as kubectl reads them."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.handle.manifests import read_objects, sources

OBJECT = "{apiVersion: a/v1, kind: Run, metadata: {name: a}, spec: [1e-4, 1e3, 08, no, '1e3']}"


@pytest.mark.parametrize("text", [OBJECT, f"kind: List\nitems: [{OBJECT}]", f"---\n---\n{OBJECT}"])
def test_numbers_and_lists_follow_kubectl(text: str) -> None:
    assert [each["spec"] for each in read_objects(text)] == [[0.0001, 1000, 8, False, "1e3"]]


def test_a_string_is_a_path_unless_it_looks_like_yaml() -> None:
    assert [*sources(["a b.yaml", [OBJECT, ""]])] == [Path("a b.yaml"), OBJECT, ""]


def test_an_incomplete_document_is_named() -> None:
    with pytest.raises(ValueError, match="document 2 needs apiVersion"):
        read_objects(f"{OBJECT}\n---\nreplicas: 3")
