"""ABAC policy files, in the versioned and the original format."""

import asyncio
import json
from pathlib import Path

import pytest

from cluster.apiserver.authn.user import User
from cluster.apiserver.authz.abac import API_VERSION, AUTHENTICATED, AbacAuthorizer
from cluster.apiserver.authz.attributes import Attributes

READERS = {"user": "*", "readonly": True, "resource": "pods", "namespace": "*"}
VERSIONED = json.dumps({"apiVersion": API_VERSION, "kind": "Policy", "spec": READERS})


@pytest.mark.parametrize(
    ("user", "verb", "namespace", "is_allowed"),
    [
        (User("reader", (AUTHENTICATED,)), "list", "a", True),
        (User("reader", (AUTHENTICATED,)), "delete", "a", False),
        (User("system:anonymous"), "list", "a", False),
        (User("owner"), "delete", "a", True),
        (User("owner"), "delete", "b", False),
    ],
)
def test_any_matching_line_allows_a_request(
    tmp_path: Path, user: User, verb: str, namespace: str, is_allowed: bool
) -> None:
    text = f'\ufeff# readers\r\n{VERSIONED}\r\n\r\n{{"user": "owner", "namespace": "a"}}'
    (path := tmp_path / "policy").write_text(text, "utf-8")
    asked = Attributes(user, verb, resource="pods", namespace=namespace)
    assert asyncio.run(AbacAuthorizer(str(path)).decide(asked)).allowed == is_allowed


def test_a_misspelt_field_is_rejected_with_its_line(tmp_path: Path) -> None:
    (path := tmp_path / "policy").write_text('\n{"usr": "owner"}')
    with pytest.raises(ValueError, match=r"policy:2: .*usr"):
        AbacAuthorizer(str(path))
