"""Objects with members missing or null, written to every resource and every subresource: the
server refuses or takes them, and can show what it took; it never stumbles.
"""

from __future__ import annotations

import json
import logging
import os
import random
import time
import traceback
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import api_fixture
import incomplete
import pytest
import requests
from object_samples import SAMPLES, path_of
from patience import seconds

from cluster.machinery import resources, schema
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

SECONDS = float(os.environ.get("RAYKUBE_FUZZ_SECONDS", "25"))
SEED = int(os.environ.get("RAYKUBE_FUZZ_SEED", "1"))
TURNS_MIN = 100
"""Run this many turns even after `SECONDS`, so that a slow host still tests enough."""
DEFINITIONS = "apiextensions.k8s.io/v1/customresourcedefinitions"
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "samples.example.com"},
    "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "samples", "kind": "Sample"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {
                    "spec": {"type": "object", "properties": {"replicas": {"type": "integer"}}},
                }}},
                "subresources": {"status": {}},
            }
        ],
    },
}  # fmt: skip
OBJECTS = {key: json.loads(made) for key, (made, _, _) in SAMPLES.items()} | {
    DEFINITIONS: DEFINITION
}
ASKED = [r for r in resources.ALL if r.stable and r.verbs == ("create",)]
"""Kinds that are questions, and not stored."""
SHOWN = (
    "application/json;as=Table;v=v1;g=meta.k8s.io",
    "application/vnd.kubernetes.protobuf",
    "application/json",
)
PATCHES = ("merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml")


class Stumbles(logging.Handler):
    """What the server says of exceptions that nobody expected, by the line that raised them."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.found: dict[str, str] = {}
        self.doing = ""

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1] is not None:
            error = record.exc_info[1]
            last = traceback.extract_tb(error.__traceback__)[-1]
            where = f"{Path(last.filename).name}:{last.lineno} {last.name}: {error!r}"
            self.found.setdefault(where, self.doing)


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = api_fixture.RunningApi(tmp_path_factory.mktemp("api"))
    yield running
    running.close()


@pytest.fixture
def stumbles() -> Iterator[Stumbles]:
    handler = Stumbles()
    logging.getLogger().addHandler(handler)
    yield handler
    logging.getLogger().removeHandler(handler)


class Writer:
    """Sends requests that are made up, and notes which answers there were."""

    def __init__(self, api: Any, stumbles: Stumbles) -> None:
        self._stumbles = stumbles
        self._base = f"https://127.0.0.1:{api.port}"
        self._session = requests.Session()
        self._trust = {"verify": api.admin["ca"], "cert": (api.admin["cert"], api.admin["key"])}
        self._random = random.Random(SEED)
        self.codes: dict[int, int] = {}

    def turn(self) -> None:
        """A few requests for one resource: it is made, changed, shown and taken away."""
        key = self._random.choice([*OBJECTS, ""])
        if not key:
            self._ask(self._random.choice(ASKED))
            return
        resource, whole = resources.find(key), OBJECTS[key]
        path = path_of(key, whole["metadata"]["name"])
        made = self._changed(whole, resource.api_version, resource.kind)
        made["metadata"] = whole["metadata"]
        folder = path.rpartition("/")[0]
        if self._send("POST", folder, made) != 201:
            self._send("POST", folder, whole)
        for _ in range(6):
            self._write(path, resource, whole)
            self._send("GET", self._random.choice((path, folder)), accept=self._pick(SHOWN))
        self._send("DELETE", path, {"gracePeriodSeconds": 0})
        self._send("PATCH", path, {"metadata": {"finalizers": None}}, "merge-patch+json")

    def _ask(self, resource: Resource) -> None:
        place = "/namespaces/default" if resource.namespaced else ""
        root = f"/apis/{resource.api_version}" if resource.group else "/api/v1"
        head = {"apiVersion": resource.api_version, "kind": resource.kind}
        body = self._changed(head, resource.api_version, resource.kind)
        self._send("POST", f"{root}{place}/{resource.plural}", body)

    def _write(self, path: str, resource: Resource, whole: Object) -> None:
        """To the object itself or a subresource, whole or as a patch."""
        subresource = self._random.choice((None, *resource.subresources))
        version, kind = resource.api_version, resource.kind
        if subresource is not None:
            path, version, kind = (
                f"{path}/{subresource.name}", subresource.api_version, subresource.kind
            )  # fmt: skip
            if subresource.name in ("exec", "attach", "portforward", "log", "proxy"):
                return
        if kind != resource.kind:
            whole = {"apiVersion": version, "kind": kind, "metadata": whole["metadata"]}
        field = "status" if path.endswith("/status") else ""
        body = self._changed(whole, version, kind, field)
        method = self._random.choice(("PUT", "PATCH", "POST") if subresource else ("PUT", "PATCH"))
        if method == "PATCH":
            self._send("PATCH", path, body, self._pick(PATCHES))
        else:
            self._send(method, path, body)

    def _changed(self, whole: Object, api_version: str, kind: str, field: str = "") -> Object:
        type_ = schema.type_for(api_version, kind)
        assert type_ is not None
        return incomplete.changed(self._random, whole, type_, field)

    def _pick(self, among: tuple[str, ...]) -> str:
        return self._random.choice(among)

    def _send(
        self, method: str, path: str, body: Any = None, type_: str = "json", accept: str = SHOWN[2]
    ) -> int:
        text = None if body is None else json.dumps(body)
        self._stumbles.doing = f"{method} {path} {type_} {text}"
        answer = self._session.request(
            method,
            f"{self._base}{path}{'?fieldManager=fuzz' if method == 'PATCH' else ''}",
            data=text,
            headers={"Content-Type": f"application/{type_}", "Accept": accept},
            timeout=seconds(),
            **self._trust,
        )
        self.codes[answer.status_code] = self.codes.get(answer.status_code, 0) + 1
        # Upstream also uses the status 500 for an apply that does not match the schema.
        if answer.status_code == 500 and "failed to create typed patch" not in answer.text:
            message = answer.json().get("message")
            self._stumbles.found.setdefault(message, self._stumbles.doing)
        return answer.status_code


@pytest.mark.more
def test_the_server_tolerates_missing_fields(api: Any, stumbles: Stumbles) -> None:
    writer = Writer(api, stumbles)
    end_s, turns = time.monotonic() + SECONDS, 0
    while turns < TURNS_MIN or time.monotonic() < end_s:
        writer.turn()
        turns += 1
    print(f"RAYKUBE_FUZZ_SEED={SEED}: {turns} turns, answers: {dict(sorted(writer.codes.items()))}")
    assert writer.codes[201] > turns / 4
    assert not stumbles.found, "\n\n".join(f"{w}\n  {what}" for w, what in stumbles.found.items())
