"""How the status of a webhook's SubjectAccessReview becomes a decision."""

from __future__ import annotations

import pytest

from cluster.apiserver.authz import selecting, webhook
from cluster.apiserver.authz.attributes import ALLOW, DENY, NO_OPINION


@pytest.mark.parametrize(
    ("allowed", "denied", "outcome"),
    [(True, False, ALLOW), (False, False, NO_OPINION), (False, True, DENY), (True, True, DENY)],
)
def test_a_denial_takes_precedence(allowed: bool, denied: bool, outcome: str) -> None:
    assert webhook._decision({"allowed": allowed, "denied": denied}).outcome == outcome


def test_field_selectors_are_sorted() -> None:
    assert [each.path for each in selecting.fields("b=1,a=2")] == ["a", "b"]
    assert [each.values for each in selecting.labels("z in (b,a,b),y=c")] == [("c",), ("a", "b")]
