"""Authorizers receive the selectors of list requests."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.apiserver import routing
from cluster.apiserver.authn.user import User
from cluster.apiserver.authz import webhook
from cluster.apiserver.authz.attributes import Attributes, Decision, of_request
from cluster.apiserver.authz.conditions import MatchConditions

PODS = "/api/v1/namespaces/default/pods"


def listing(**query: str) -> Attributes:
    """A list of pods with these parameters."""
    request: Any = SimpleNamespace(
        method="GET", path=PODS, query=query, parameter=lambda name: query.get(name, "")
    )
    return of_request(User("tom"), request, routing.parse("GET", PODS, lambda _: False))


def test_a_webhook_receives_the_selectors() -> None:
    asked = listing(
        fieldSelector="spec.nodeName=n1,status.phase!=Failed", labelSelector="app in (a,b),!old,x>1"
    )
    attributes = webhook.review(asked)["spec"]["resourceAttributes"]
    assert attributes["fieldSelector"]["requirements"] == [
        {"key": "spec.nodeName", "operator": "In", "values": ["n1"]},
        {"key": "status.phase", "operator": "NotIn", "values": ["Failed"]},
    ]
    assert attributes["labelSelector"]["requirements"] == [
        {"key": "app", "operator": "In", "values": ["a", "b"]},
        {"key": "old", "operator": "DoesNotExist"},
    ]


def test_an_unparsable_selector_selects_everything() -> None:
    attributes = webhook.review(listing(labelSelector="a=b=c"))["spec"]["resourceAttributes"]
    assert "labelSelector" not in attributes


class Allowing:
    async def decide(self, asked: Attributes) -> Decision:
        return Decision("allow")


@pytest.mark.parametrize(("selector", "outcome"), [("", "no opinion"), ("spec.a=b", "allow")])
def test_conditions_of_a_webhook_may_look_at_selectors(selector: str, outcome: str) -> None:
    expression = (
        "has(request.resourceAttributes.fieldSelector) && "
        "request.resourceAttributes.fieldSelector.requirements.exists(r, r.key == 'spec.a')"
    )
    failing = Decision("deny")
    conditions = MatchConditions([{"expression": expression}], Allowing(), failing)
    query = {"fieldSelector": selector} if selector else {}
    assert asyncio.run(conditions.decide(listing(**query))).outcome == outcome
