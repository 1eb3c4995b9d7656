"""Validation of access reviews."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.machinery.validators import access_reviews
from cluster.machinery.validators.field import ErrorList

PODS = {"verb": "list", "resource": "pods", "namespace": "n"}


def wrong(kind: str = "SubjectAccessReview", metadata: Any = None, **spec: Any) -> list[str]:
    errors = ErrorList()
    access_reviews.validate({"kind": kind, "metadata": metadata or {}, "spec": spec}, errors)
    return [str(error) for error in errors]


@pytest.mark.parametrize(
    ("found", "said"),
    [
        (wrong(user="u"), "exactly one of nonResourceAttributes or resourceAttributes must be"),
        (wrong(resourceAttributes=PODS), "at least one of user or group must be specified"),
        (wrong(user="u", resourceAttributes=PODS, nonResourceAttributes={"path": "/"}),
         "spec.nonResourceAttributes: Invalid value"),
        (wrong(user="u", resourceAttributes=PODS, metadata={"name": "x"}), "must be empty"),
        (wrong("LocalSubjectAccessReview", {"namespace": "other"}, user="u",
               resourceAttributes=PODS), "must match metadata.namespace"),
        (wrong(user="u", resourceAttributes=PODS | {"labelSelector": {}}),
         "spec.resourceAttributes.labelSelector.requirements: Required value"),
        (wrong(user="u", resourceAttributes=PODS | {"fieldSelector": {"requirements": [
            {"operator": "In", "values": ["x"]}]}}), "requirements[0].key: Required value"),
    ],
)  # fmt: skip
def test_an_invalid_review_is_rejected(found: list[str], said: str) -> None:
    (error,) = found
    assert said in error


def test_a_review_may_have_selectors_with_unknown_operators() -> None:
    selector = {"requirements": [{"key": "spec.nodeName", "operator": "Newer", "values": ["a"]}]}
    asked = PODS | {"fieldSelector": selector}
    assert wrong("SelfSubjectAccessReview", resourceAttributes=asked) == []
