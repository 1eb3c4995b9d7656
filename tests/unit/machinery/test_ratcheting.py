"""Updates of custom resources that were stored under a more lenient schema."""

from typing import Any

import pytest

from cluster.machinery import structural
from cluster.machinery.structural import rule_schemas, values
from cluster.machinery.structural.expressions import Rules
from cluster.machinery.validators.field import ErrorList

TEXT = {"type": "string"}
SET = {"type": "array", "items": TEXT, "x-kubernetes-list-type": "set"}
PAIR = {"type": "array", "items": {"type": "object", "properties": {"k": TEXT}}, "maxItems": 1,
        "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"]}  # fmt: skip
ONCE = TEXT | {"nullable": True, "x-kubernetes-validations": [{"rule": "self == oldSelf"}]}
SINGLETON = {"type": "object", "properties": {"name": TEXT | {"pattern": "^main$"}}}


@pytest.mark.parametrize(
    ("field", "schema", "old", "new", "is_valid"),
    [
        ("spec", SET, ["a", "a"], ["a", "a", "b"], True),
        ("spec", SET, ["a"], ["a", "a"], False),
        ("spec", PAIR, [{"k": "a"}, {"k": "b"}], [{"k": "b"}, {"k": "a"}], True),
        ("spec", PAIR, [{"k": "a"}, {"k": "b"}], [{"k": "c"}, {"k": "a"}], False),
        ("spec", ONCE, None, "x", True),
        ("spec", ONCE, "y", "x", False),
        ("metadata", SINGLETON, {"name": "other"}, {"name": "other", "labels": {}}, True),
        ("metadata", SINGLETON, {}, {"name": "other"}, False),
    ],
)
def test_only_new_errors_count(field: str, schema: Any, old: Any, new: Any, is_valid: bool) -> None:
    root, errors = structural.parse({"type": "object", "properties": {field: schema}}), ErrorList()
    values.validate({field: new}, root, errors, {field: old})
    Rules(root).validate({field: new}, {field: old}, errors)
    assert bool(errors) != is_valid, errors


@pytest.mark.parametrize(
    ("rule", "problem"),
    [("isURL(self)", ""), ("isIP(self)", "exceeds budget"), ("self in ['a', 1]", "expected type"),
     ("'a'.matches('(')", "invalid matches")],
)  # fmt: skip
def test_a_rule_that_is_now_rejected_still_compiles_when_stored(rule: str, problem: str) -> None:
    items = TEXT | {"x-kubernetes-validations": [{"rule": rule}]}
    root = structural.parse({"type": "array", "maxItems": 100, "items": items}, root=False)
    rule_schemas.check(root, "", errors := ErrorList())
    assert problem in str(errors) if problem else not errors
    Rules(root)
