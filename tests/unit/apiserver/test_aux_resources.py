"""An API server that keeps Events and Leases in a second store."""

from __future__ import annotations

import base64
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from api_fixture import RunningApi
from patience import eventually

from raftstore.errors import Unavailable
from raftstore.testing import MemoryStore

CORE = "/api/v1/namespaces"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/{}/leases"


class Switchable(MemoryStore):
    is_down = False

    async def execute(self, op: Any, *, serializable: bool = False) -> Any:
        if self.is_down:
            raise Unavailable("no leader")
        return await super().execute(op, serializable=serializable)


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    folder: Path = tmp_path_factory.mktemp("aux")
    key = {"name": "one", "secret": base64.b64encode(b"k" * 32).decode()}
    rules = {
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["events"], "providers": [{"aescbc": {"keys": [key]}}]}],
    }  # fmt: skip
    (path := folder / "encryption.yaml").write_text(json.dumps(rules))
    running = RunningApi(
        folder, aux=Switchable(), aux_resources=["events", "leases"], encryption=str(path)
    )
    yield running
    running.close()


def create(api: RunningApi, path: str, name: str, fence: str = "", **fields: Any) -> int:
    headers = {"Raykube_Fence": fence} if fence else {}
    return api.json("POST", path, {"metadata": {"name": name}, **fields}, **headers)[0]


def event(api: RunningApi, namespace: str, name: str, fence: str = "") -> int:
    path = f"{CORE}/{namespace}/events"
    return create(api, path, name, fence, involvedObject={"namespace": namespace})


def test_events_are_encrypted_expire_and_leave_the_main_store_alone(api: RunningApi) -> None:
    assert event(api, "default", "one") == 201
    key = b"/registry/events/default/one"
    assert not api.call(api.store.range(key)).kvs
    [stored] = api.call(api.aux.range(key)).kvs
    assert stored.value.startswith(b"k8s:enc:")
    assert api.call(api.aux.lease_time_to_live(stored.lease)).keys == (key,)
    for path in (CORE, "/apis/events.k8s.io/v1/namespaces"):
        exact = f"resourceVersionMatch=Exact&resourceVersion={stored.mod_revision}"
        for query in ("", exact):
            page = api.json("GET", f"{path}/default/events?{query}")[1]
            versions = [item["metadata"]["resourceVersion"] for item in page["items"]]
            assert versions == [str(stored.mod_revision)]
    assert event(api, "default", "one") == 409


def test_a_namespace_must_exist_and_not_be_terminating(api: RunningApi) -> None:
    assert event(api, "brief", "one") == 404
    assert create(api, CORE, "brief") == 201
    assert event(api, "brief", "one") == 201
    api.json("DELETE", f"{CORE}/brief")
    assert event(api, "brief", "two") == 403
    assert create(api, LEASES.format("brief"), "two") == 403


def test_a_quota_of_the_main_store_counts_leases(api: RunningApi) -> None:
    leases, counted = LEASES.format("limited"), "count/leases.coordination.k8s.io"
    quotas = f"{CORE}/limited/resourcequotas"
    create(api, CORE, "limited")
    create(api, quotas, "two", spec={"hard": {counted: "2"}})
    api.json("GET", quotas)  # The cache now has the quota.
    assert [create(api, leases, name) for name in "aa"] == [201, 409]
    assert api.json("GET", f"{quotas}/two")[1]["status"]["used"] == {counted: "1"}
    assert [create(api, leases, name) for name in "bc"] == [201, 403]
    api.json("DELETE", f"{leases}/a")
    assert create(api, leases, "c") == 201


def test_an_expired_term_writes_to_neither_store(api: RunningApi) -> None:
    leases, maps = LEASES.format("default"), f"{CORE}/default/configmaps"
    old, new = "default/leader/0/old", "default/leader/1/new"
    create(api, leases, "leader", spec={"holderIdentity": "old", "leaseTransitions": 0})
    assert (create(api, maps, "a", old), event(api, "default", "a", old)) == (201, 201)
    assert create(api, maps, "early", new) == 409
    takeover = {"spec": {"holderIdentity": "new", "leaseTransitions": 1}}
    api.json("PATCH", f"{leases}/leader", takeover, Content_Type="application/merge-patch+json")
    assert (create(api, maps, "b", old), event(api, "default", "b", old)) == (409, 409)
    assert (create(api, maps, "b", new), event(api, "default", "b", new)) == (201, 201)


def test_an_outage_is_reported_and_other_resources_are_served(api: RunningApi) -> None:
    api.aux.is_down = True
    try:
        eventually(lambda: b"[-]etcd-override-0" in api.raw("GET", "/readyz")[2])
        assert api.raw("GET", "/livez")[0] == 200
        assert event(api, "default", "lost") >= 500
        assert create(api, f"{CORE}/default/configmaps", "served") == 201
    finally:
        api.aux.is_down = False
