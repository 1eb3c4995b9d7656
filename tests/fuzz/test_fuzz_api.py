"""Requests made up from our own OpenAPI documents: never a 500, and answers that fit the schema."""

from __future__ import annotations

import json
import os
import random
import time
from collections.abc import Iterator
from typing import Any

import api_fixture
import pytest
import requests
from hypothesis import given, seed, settings
from patience import seconds

SECONDS = float(os.environ.get("RAYKUBE_FUZZ_SECONDS", "25"))
SEED = int(os.environ.get("RAYKUBE_FUZZ_SEED", "1"))
TURNS_MIN = 30
"""Run this many turns even after `SECONDS`, so that a slow host still tests enough."""
EXAMPLES = 4
"""Of each operation, each time that it is its turn."""
NULL_FIELDS = (
    ("io.k8s.api.authentication.v1.TokenRequestSpec", "boundObjectRef"),
    ("io.k8s.api.core.v1.LimitRangeSpec", "limits"),
    ("io.k8s.api.discovery.v1.EndpointSlice", "endpoints"),
    ("io.k8s.api.discovery.v1.EndpointSlice", "ports"),
    ("io.k8s.api.rbac.v1.ClusterRole", "rules"),
    ("io.k8s.api.rbac.v1.Role", "rules"),
    ("io.k8s.api.resource.v1.DeviceClaim", "requests"),
    ("io.k8s.api.storage.v1.CSINodeSpec", "drivers"),
)
"""kube-apiserver also returns null if these fields are unset, although its schema forbids null."""


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = api_fixture.RunningApi(tmp_path_factory.mktemp("api"))
    yield running
    running.close()


class Operations:
    """What the documents of the groups describe; a document is read when its turn comes."""

    def __init__(self, api: Any) -> None:
        self._api, self._found = api, {}
        self._random = random.Random(SEED)
        self.roots = sorted(api.json("GET", "/openapi/v3")[1]["paths"])

    def pick(self) -> Any:
        root = self._random.choice(self.roots)
        if root not in self._found:
            document = self._api.json("GET", f"/openapi/v3/{root}")[1]
            schemas = document.get("components", {}).get("schemas", {})
            for name, field in NULL_FIELDS:
                if name in schemas:
                    schemas[name]["properties"][field]["nullable"] = True
            import schemathesis  # here: this takes a second, and every run reads this file

            schema = schemathesis.openapi.from_dict(document)
            self._found[root] = [result.ok() for result in schema.get_all_operations()]
        return self._random.choice(self._found[root])


@pytest.mark.more
def test_no_request_gets_500_and_responses_match_the_schema(api: Any) -> None:
    trust = {"verify": api.admin["ca"], "cert": (api.admin["cert"], api.admin["key"])}
    call = {"session": requests.Session(), "base_url": f"https://127.0.0.1:{api.port}", **trust}
    operations = Operations(api)
    assert len(operations.roots) > 20
    end_s, turns, codes, wrong = time.monotonic() + SECONDS, 0, {}, {}
    while turns < TURNS_MIN or time.monotonic() < end_s:
        operation = operations.pick()
        try:
            tried(operation, call, SEED * 100_000 + turns, codes)
        except (Exception, BaseExceptionGroup) as error:
            found = getattr(error, "exceptions", [error])
            wrong[f"{operation.method} {operation.path}"] = "\n".join(map(str, found))
        turns += 1
    print(f"RAYKUBE_FUZZ_SEED={SEED}: {turns} turns, answers: {dict(sorted(codes.items()))}")
    assert codes.get(200, 0) + codes.get(201, 0) > 0
    assert not wrong, "\n\n".join(f"{where}: {what}" for where, what in wrong.items())


def aimed(case: Any) -> None:
    """At the same few objects, so that requests meet what others have made."""
    case.headers, case.cookies = {}, {}
    if case.query:
        case.query.pop("watch", None)  # which would not end
        if case.method != "GET":
            case.query.pop("dryRun", None)
    for name, value in (("namespace", "default"), ("name", "x")):
        if name in (case.path_parameters or {}):
            case.path_parameters[name] = value
    if isinstance(case.body, dict) and case.method in ("POST", "PUT"):
        for name in ("apiVersion", "kind"):
            case.body.pop(name, None)
        metadata = case.body.get("metadata")
        if metadata is None or isinstance(metadata, dict):
            kept = {k: v for k, v in (metadata or {}).items() if k in ("labels", "annotations")}
            case.body["metadata"] = kept | {"name": "x"}


def tried(operation: Any, call: dict[str, Any], number: int, codes: dict[int, int]) -> None:
    """Some requests of one operation."""
    from schemathesis.specs.openapi.checks import response_schema_conformance

    @seed(number)
    @settings(max_examples=EXAMPLES, database=None, derandomize=False)
    @given(case=operation.as_strategy())
    def check(case: Any) -> None:
        aimed(case)
        try:
            response = case.call(**call, timeout=seconds())
        except requests.exceptions.InvalidURL:
            return
        codes[response.status_code] = codes.get(response.status_code, 0) + 1
        assert response.status_code < 500, f"{case.media_type} {case.body!r}: {response.text}"
        if case.method != "DELETE":  # the object while it is going, and then how it went
            case.validate_response(response, checks=[response_schema_conformance])
        if response.status_code >= 400:
            assert json.loads(response.content)["kind"] == "Status"

    check()
