"""Requests respect their timeouts, and do not block each other."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from api_fixture import RunningApi

from cluster.apiserver import deadlines
from raftstore.testing import MemoryStore

MAPS = "/api/v1/namespaces/default/configmaps"
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
BINDINGS = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
EVERY_TRIPLE = "object.data.all(a, object.data.all(b, object.data.all(c, a != b + 'x' + c)))"
DATA = {f"key{number}": "v" for number in range(150)}
ATTEMPTS = 5


class SlowStore(MemoryStore):
    """Writes wait while `slow`."""

    slow = False

    async def txn(self, *args: Any, **options: Any) -> Any:
        if self.slow:
            await asyncio.Event().wait()
        return await super().txn(*args, **options)


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    folder: Path = tmp_path_factory.mktemp("api")
    running = RunningApi(folder, SlowStore())
    yield running
    running.close()


def test_the_request_timeout_parameter_is_enforced(api: RunningApi) -> None:
    """Invariant: A request takes no longer than its timeout or 60 s; no response suggests retrying
    a write whose outcome is unknown.

    Implemented in `apiserver.deadlines`, `apiserver.errors`.
    """
    api.store.slow = True
    headers = {"Content-Type": "application/json"}
    body = b'{"metadata": {"name": "late"}}'
    status, answered, text = api.raw("POST", f"{MAPS}?timeout=50ms", body, headers)
    api.store.slow = False
    assert status == 504
    assert b"request did not complete within the allotted timeout" in text
    assert "retry-after" not in answered  # its outcome is not known: to repeat it is not safe


def test_the_server_timeout_is_enforced(api: RunningApi, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deadlines, "REQUEST_TIMEOUT_S", 0.05)
    api.store.slow = True
    for asked in ("", "?timeout=1h", "?timeout=0", "?timeout=-1s"):
        assert api.json("POST", MAPS + asked, {"metadata": {"name": "late"}})[0] == 504, asked
    api.store.slow = False


@pytest.mark.parametrize("text", ["soon", "5", "1d", "10s5"])
def test_an_invalid_timeout_is_rejected(api: RunningApi, text: str) -> None:
    status, answer = api.json("GET", f"{MAPS}?timeout={text}")
    assert status == 400
    assert answer["message"] == (
        f'invalid timeout specified in the request URL - time: invalid duration "{text}"'
    )


def test_a_costly_policy_does_not_hold_up_other_requests(api: RunningApi) -> None:
    """Invariant: A user's CEL expression does not delay other requests.

    Implemented in `storage.offload`, `cel.time_slice`.
    """
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"],
            "resources": ["configmaps"]}  # fmt: skip
    spec = {"matchConstraints": {"resourceRules": [rule]},
            "validations": [{"expression": EVERY_TRIPLE}]}  # fmt: skip
    bound = {"policyName": "costly", "validationActions": ["Deny"]}
    assert api.json("POST", POLICIES, {"metadata": {"name": "costly"}, "spec": spec})[0] == 201
    assert api.json("POST", BINDINGS, {"metadata": {"name": "costly"}, "spec": bound})[0] == 201
    try:
        _others_are_served(api, MAPS, {"metadata": {}, "data": DATA}, "cost limit")
    finally:
        api.json("DELETE", f"{BINDINGS}/costly")
        api.json("DELETE", f"{POLICIES}/costly")


def test_costly_rules_of_a_custom_resource_do_not_hold_up_other_requests(api: RunningApi) -> None:
    rule = {"rule": "self.all(a, self.all(b, a != b + 'x'))"}
    text = {"type": "string", "maxLength": 10}
    values = {"type": "array", "maxItems": 400, "items": text, "x-kubernetes-validations": [rule]}
    schema = {"type": "object", "properties": {"values": values}}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"plural": "things", "singular": "thing", "kind": "Thing", "listKind": "ThingList"}
    spec = {"group": "example.com", "scope": "Cluster", "names": names, "versions": [version]}
    made = api.json("POST", DEFINITIONS, {"metadata": {"name": "things.example.com"}, "spec": spec})
    assert made[0] == 201, made
    path = "/apis/example.com/v1/things"
    while api.json("GET", path)[0] != 200:
        pass
    thing = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {},
             "values": [f"v{number}" for number in range(250)]}  # fmt: skip
    _others_are_served(api, path, thing, "")


def _others_are_served(api: RunningApi, path: str, obj: Any, said: str) -> None:
    """Check that other requests are served while a costly one is validated.

    If they were blocked, every attempt would serve only the requests already in flight. On a busy
    host, some attempts may show that anyway.
    """
    most = 0
    for attempt in range(ATTEMPTS):
        obj["metadata"]["name"] = f"costly-{attempt}"
        most = max(most, _served_meanwhile(api, path, obj, said))
        if most > 3:
            return
    raise AssertionError(f"at most {most} other requests were served while one was judged")


def _served_meanwhile(api: RunningApi, path: str, obj: Any, said: str) -> int:
    answers: list[Any] = []
    slow = threading.Thread(target=lambda: answers.append(api.json("POST", path, obj)))
    slow.start()
    served = 0
    while not answers:
        assert api.raw("GET", "/livez")[0] == 200
        served += 1
    slow.join()
    assert said in answers[0][1].get("message", "")
    return served
