"""Bodies with many values are processed in a worker thread, and merely long ones are not."""

from __future__ import annotations

import asyncio
import json
from typing import Any
from unittest import mock

import pytest

from cluster.apiserver import bodies
from cluster.apiserver.negotiation import JSON, PROTOBUF, YAML
from cluster.http.messages import Request
from cluster.machinery.codec import protobuf, yaml_codec
from cluster.storage import offload

ENCODERS = {JSON: lambda obj: json.dumps(obj).encode(), YAML: yaml_codec.encode}
ENCODERS[PROTOBUF] = protobuf.encode
MANY = {f"f:{number}": "" for number in range(3000)}


@pytest.mark.parametrize("media_type", ENCODERS)
@pytest.mark.parametrize(
    ("kind", "fields", "is_large"),
    [
        ("Secret", {"data": {"release": "AAAA" * 40_000}}, False),
        ("Secret", {"data": {"release": "AAAA" * 100_000}}, True),
        ("Secret", {"data": MANY}, True),
        ("Pod", {"spec": {"containers": [{"args": ["a" * 100] * 100}]}}, False),
        ("Pod", {"spec": {"containers": [{"args": ["a" * 100_000]}]}}, True),
        ("Pod", {"spec": {"containers": [{}] * 3000}}, True),
        ("Pod", {"spec": {"securityContext": {"supplementalGroups": [1] * 5000}}}, True),
        ("Pod", {"metadata": {"managedFields": [{"fieldsV1": MANY}]}}, True),
    ],
)
def test_the_number_of_values_decides(
    media_type: str, kind: str, fields: Any, is_large: bool
) -> None:
    body = ENCODERS[media_type]({"apiVersion": "v1", "kind": kind, **fields})
    request = Request("POST", "/api/v1", {}, {"content-type": media_type}, body, None, mock.Mock())

    async def account() -> bool:
        with offload.Scope() as scope:
            await bodies.account(request, opaque=kind == "Secret")
            return scope.large

    assert asyncio.run(account()) is is_large
