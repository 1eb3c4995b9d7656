"""Functions that skip repeated work give the results of their plain counterparts."""

from __future__ import annotations

import copy
import random
from typing import Any

import pytest
from random_cases import cases

from cluster.machinery import selectors
from cluster.machinery.structural import pruning, schema
from cluster.storage import encoding

NAMES = ("spec", "status", "succeeded", "hostNetwork")


def random_value(randomness: random.Random, depth: int) -> Any:
    if depth and randomness.random() < 0.8:
        names = randomness.sample(NAMES, randomness.randrange(4))
        fields = {name: random_value(randomness, depth - 1) for name in names}
        return fields if randomness.random() < 0.8 else [*fields.values()]
    return randomness.choice(["", "a", 0, 7, True, None])


def test_grouped_fields_have_the_text_of_single_fields() -> None:
    paths = ("spec", "spec.hostNetwork", "spec.status.spec", "status.successful", "absent.x")
    for randomness in cases(200):
        obj = {name: random_value(randomness, 2) for name in NAMES[:2]}
        expected = {path: selectors.field_text(obj, path) for path in paths}
        assert selectors.field_texts(obj, paths) == expected


def test_pruning_next_to_a_pruned_object_removes_the_same_fields() -> None:
    raw: dict[str, Any] = {"type": "object"}
    for _ in range(3):
        raw = {"type": "object", "properties": {"spec": raw, "status": {"items": raw}}}
    structural = schema.parse(raw)
    for randomness in cases(200):
        obj = {name: random_value(randomness, 3) for name in NAMES}
        expected = copy.deepcopy(obj)
        other = copy.deepcopy(obj) | {randomness.choice(NAMES): random_value(randomness, 3)}
        pruning.prune(expected, structural)
        pruning.prune(other, structural)
        pruning.prune(obj, structural, pruned=other)
        assert obj == expected


@pytest.mark.parametrize("manager", ["kubectl", "a]b", "]}", ']},"x":{"y":"', "é]"])
@pytest.mark.parametrize("spec", [{}, {"metadata": {"managedFields": [{"manager": "inner"}]}}])
def test_only_the_managed_fields_of_listed_objects_are_skipped(manager: str, spec: Any) -> None:
    metadata = {"managedFields": [{"manager": manager, "operation": "Apply"}], "name": "a"}
    head = {"kind": "Kit", "apiVersion": "v1", "metadata": metadata}
    data = encoding.encode(head | {"spec": spec})
    served = encoding.splice(data, 7)
    emptied = head | {"metadata": metadata | {"managedFields": []}}
    heads = encoding.decode_heads([(served, encoding.metadata_of(served))] * 2)
    assert heads == [emptied if manager == "kubectl" else head] * 2
    text = b'{"items":[%b,%b]}' % (data, data)
    listed = encoding.decode_without_managers(text, lambda value: value["items"])
    assert [(each["metadata"]["name"], each["spec"]) for each in listed["items"]] == [
        ("a", spec)
    ] * 2
    assert (listed["items"][0]["metadata"] != metadata) == (manager == "kubectl" and not spec)
