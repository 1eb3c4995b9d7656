"""Large requests are bounded, and do not keep the server from serving other clients."""

from __future__ import annotations

import asyncio
import http.client
import json
import random
import ssl
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from api_fixture import RunningApi
from patience import eventually, seconds

from actors.seams import system_seams
from actors.simulation.loop import VirtualLoop
from cluster.apiserver import bodies
from cluster.machinery import limits, selectors
from cluster.machinery.codec import json_codec, yaml_codec
from cluster.machinery.codec.yaml_scalars import Dumper
from cluster.machinery.errors import BadRequest, TooLarge
from cluster.machinery.resources import find
from cluster.machinery.status import ApiError, bad_request
from cluster.storage import encoding, entry, offload
from cluster.storage.cache import ResourceCache
from cluster.storage.selection import Selection
from cluster.storage.stored_form import StoredForm
from cluster.storage.version_feed import VersionFeed

PODS, MAPS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/configmaps"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    running = RunningApi(tmp_path_factory.mktemp("cost"))
    yield running
    running.close()


def large_map(name: str) -> dict[str, Any]:
    return {"metadata": {"name": name}, "data": {f"key-{n}": "" for n in range(5000)}}


def test_a_second_client_is_served_while_a_large_body_is_decoded(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    entered, served, decode = threading.Event(), threading.Event(), bodies.decode

    def blocking_decode(*args: Any) -> Any:
        entered.set()
        assert served.wait(seconds())
        return decode(*args)

    monkeypatch.setattr(bodies, "decode", blocking_decode)
    with ThreadPoolExecutor(1) as pool:
        created = pool.submit(api.json, "POST", MAPS, large_map("slow"))
        assert entered.wait(seconds())
        assert api.json("GET", f"{MAPS}/slow")[0] == 404
        served.set()
        assert created.result()[0] == 201


def test_the_deadline_interrupts_a_computation_and_frees_the_users_thread(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    def endless(*_: Any) -> None:
        while True:
            pass

    with monkeypatch.context() as patch:
        patch.setattr(bodies, "decode", endless)
        assert api.json("POST", f"{MAPS}?timeout=100ms", large_map("late"))[0] == 504
    assert api.json("POST", MAPS, large_map("late"))[0] == 201


def test_concurrent_large_patches_of_two_users_are_all_applied(api: RunningApi) -> None:
    obj = large_map("shared")
    obj["data"]["padding"] = "x" * offload.HUGE_BYTES
    assert api.json("POST", MAPS, obj)[0] == 201
    users = [api.admin, api.authority.issue("second", ["system:masters"])]

    def patch(n: int) -> int:
        body = json.dumps({"data": {f"added-{n}": "x"}}).encode()
        headers = {"Content-Type": "application/merge-patch+json"}
        return api.raw("PATCH", f"{MAPS}/shared", body, headers, users[n % 2])[0]

    with ThreadPoolExecutor(6) as pool:
        assert list(pool.map(patch, range(6))) == [200] * 6
    assert api.json("GET", f"{MAPS}/shared")[1]["data"].keys() >= {f"added-{n}" for n in range(6)}


def test_a_user_can_write_again_after_disconnecting_during_a_huge_write(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    entered, closed, decode = threading.Event(), threading.Event(), bodies.decode

    def blocking_decode(*args: Any) -> Any:
        entered.set()
        assert closed.wait(seconds())
        return decode(*args)

    def huge(name: str) -> dict[str, Any]:
        return {"metadata": {"name": name}, "data": {"a": "x" * offload.HUGE_BYTES}}

    monkeypatch.setattr(bodies, "decode", blocking_decode)
    tls = ssl.create_default_context(cafile=api.authority.ca)
    tls.load_cert_chain(api.admin["cert"], api.admin["key"])
    connection = http.client.HTTPSConnection("127.0.0.1", api.port, context=tls)
    connection.request("POST", MAPS, json.dumps(huge("left")), {"Content-Type": "application/json"})
    assert entered.wait(seconds())
    connection.close()
    assert api.json("GET", f"{MAPS}/left")[0] == 404
    closed.set()
    assert api.json("POST", MAPS, huge("returned"))[0] == 201


def test_managed_fields_are_dropped_before_an_object_is_refused_as_too_large(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_VALUES", 20_000)
    code, created = api.json("POST", MAPS, large_map("fits"))
    assert (code, "managedFields" in created["metadata"]) == (201, False)
    patch = {"data": {f"more-{n}": "" for n in range(5000)}}
    code, status = api.json(
        "PATCH", f"{MAPS}/fits", patch, Content_Type="application/merge-patch+json"
    )
    assert (code, status["reason"]) == (413, "RequestEntityTooLarge")
    assert api.json("GET", f"{MAPS}/fits")[1] == created


def test_defaults_cannot_grow_an_object_without_bound(api: RunningApi) -> None:
    crds, things = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "/apis/a.b/v1/things"
    text: dict[str, Any] = {"type": "string"}
    items = {"type": "array", "items": {"type": "object", "properties": {"text": text}}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"list": items}}}
    spec = {
        "group": "a.b",
        "scope": "Cluster",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }

    def create(name: str, count: int, query: str = "") -> int:
        thing = {"metadata": {"name": name}, "list": [{}] * count}
        return api.json("POST", things + query, thing)[0]

    assert api.json("POST", crds, {"metadata": {"name": "things.a.b"}, "spec": spec})[0] == 201
    eventually(lambda: create("old", 200) == 201)
    text["default"] = "x" * 100_000
    merge = "application/merge-patch+json"
    assert api.json("PATCH", f"{crds}/things.a.b", {"spec": spec}, Content_Type=merge)[0] == 200
    eventually(lambda: create("new", 200, "?dryRun=All") == 413)
    assert create("few", 3) == 201
    assert api.json("GET", f"{things}/old")[0] == 200
    assert api.json("DELETE", f"{things}/old")[0] == 200


def test_a_large_policy_applies_to_the_next_matching_write(api: RunningApi) -> None:
    group, secrets = "/apis/admissionregistration.k8s.io/v1", "/api/v1/namespaces/default/secrets"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["*"], "resources": ["secrets"]}
    policy = {
        "matchConstraints": {"resourceRules": [rule]},
        "validations": [{"expression": f"object.metadata.name != 'n{n}'"} for n in range(200)],
    }
    binding = {"policyName": "large", "validationActions": ["Deny"]}
    for plural, spec in (("policies", policy), ("policybindings", binding)):
        path = f"{group}/validatingadmission{plural}"
        assert api.json("POST", path, {"metadata": {"name": "large"}, "spec": spec})[0] == 201
        assert api.json("GET", f"{path}/large")[0] == 200
    assert api.json("POST", secrets, {"metadata": {"name": "n199"}})[0] == 422
    assert api.json("POST", secrets, {"metadata": {"name": "other"}})[0] == 201


@pytest.mark.parametrize("in_metadata", [True, False])
def test_the_cache_finds_the_labels_and_fields_of_a_large_object(in_metadata: bool) -> None:
    managers = {"managedFields": [{"fieldsV1": {'k:é😀"}],"': {}}}]}
    labels = {"labels": {"a": "b"}}
    metadata = {"annotations": {"é": "😀}]"}, **(managers if in_metadata else {}), **labels}
    obj = {"kind": "K", "apiVersion": "v", "metadata": metadata}
    stored = encoding.encode({**obj, "x": "é" * entry.OUTLINE_BYTES, "spec": managers, "y": "z"})
    assert entry.read("k", stored, 1, lambda _: {}).labels == {"a": "b"}
    assert entry.read("k", stored, 1, lambda found: {"y": found.get("y", "")}).fields["y"] == "z"
    assert "x" not in encoding.decode_outline(stored, metadata_only=True)


def test_merged_requirements_select_the_same_objects_as_the_selector() -> None:
    forms = ["{}", "!{}", "{}=1", "{}!=2", "{} in (1,2)", "{} notin (1,x)", "{}>1", "{}>2", "{}<3"]
    chance = random.Random(0)
    for _ in range(3000):
        terms = [form.format(chance.choice("ab")) for form in chance.choices(forms, k=3)]
        selector = selectors.parse_labels(",".join(terms))
        labels = {key: chance.choice("123x") for key in "ab" if chance.random() < 0.7}
        selected = Selection("", selector).matches(entry.Entry("", 1, b"", labels, {}))
        assert selected == selector.matches(labels), (terms, labels)


def test_streamed_yaml_is_the_same_as_that_of_the_library() -> None:
    texts = ["", "yes", "1", "1e3", "null", "a: b", "a\nb\n", "é", "x " * 100, "2026-01-01", "<<"]
    obj = {"z": texts, "a": [{}, [], None, True, 1, 1.5, 1e30], "m": dict.fromkeys(texts, 0)}
    assert yaml_codec.encode(obj).decode() == yaml.dump(obj, Dumper=Dumper)


def test_a_table_watch_delivers_large_and_small_events_in_order(api: RunningApi) -> None:
    version = api.json("GET", MAPS)[1]["metadata"]["resourceVersion"]
    path = f"{MAPS}?watch=1&resourceVersion={version}"
    for obj in (large_map("first"), {"metadata": {"name": "second"}}):
        assert api.json("POST", MAPS, obj)[0] == 201
    api.json("POST", MAPS, {"metadata": {"name": "end"}})
    events = api.watch_events(path, 3, Accept="application/json;as=Table;v=v1;g=meta.k8s.io")
    assert [event["object"]["rows"][0]["cells"][0] for event in events] == [
        "first",
        "second",
        "end",
    ]


@pytest.mark.parametrize(
    "accept",
    [
        "application/json",
        "application/yaml",
        "application/vnd.kubernetes.protobuf",
        "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io",
    ],
)
def test_a_long_list_is_encoded_like_a_short_list(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch, accept: str
) -> None:
    for name in ("long-1", "long-2", "long-3"):
        api.json("POST", MAPS, {"metadata": {"name": name, "labels": {"long": "yes"}}})
    query = f"{MAPS}?labelSelector=long=yes"
    version = api.json("GET", query)[1]["metadata"]["resourceVersion"]
    query += f"&resourceVersion={version}&resourceVersionMatch=Exact"
    short = api.raw("GET", query, None, {"Accept": accept})[2]
    monkeypatch.setattr("cluster.apiserver.response_encoder.INLINE_ENTRIES", 2)
    monkeypatch.setattr("cluster.apiserver.response_encoder.BATCH_ENTRIES", 2)
    monkeypatch.setattr("cluster.apiserver.response_encoder.BATCHES_PER_TURN", 1)
    monkeypatch.setattr("cluster.http.pieces.BATCH_PARTS", 3)
    assert api.raw("GET", query, None, {"Accept": accept})[2] == short
    assert short.count(b"long-") == 3


def test_a_costly_selector_selects_the_same_in_lists_and_watches(api: RunningApi) -> None:
    query = f"{MAPS}?labelSelector=costly=yes," + ",".join(f"!k{n}" for n in range(100))

    def watched(parameters: str, count: int) -> list[tuple[str, str]]:
        events = api.watch_events(f"{query}&watch=1{parameters}", count)
        return [(e["type"], e["object"]["metadata"]["name"]) for e in events]

    since = api.json("GET", query)[1]["metadata"]["resourceVersion"]
    for name, more in (("c1", {}), ("c2", {"k7": ""}), ("c3", {}), ("c4", {})):
        api.json("POST", MAPS, {"metadata": {"name": name, "labels": {"costly": "yes"} | more}})
    api.json("PUT", f"{MAPS}/c4", {"metadata": {"name": "c4"}})
    first = api.json("GET", f"{query}&limit=1")[1]
    rest = api.json("GET", f"{query}&continue={first['metadata']['continue']}")[1]
    assert [each["metadata"]["name"] for each in first["items"] + rest["items"]] == ["c1", "c3"]
    added = [("ADDED", "c1"), ("ADDED", "c3")]
    # Any unexpected event would arrive before that of this last object.
    api.json("POST", MAPS, {"metadata": {"name": "c5", "labels": {"costly": "yes"}}})
    assert watched("", 3) == [*added, ("ADDED", "c5")]
    later = [("ADDED", "c4"), ("DELETED", "c4"), ("ADDED", "c5")]
    assert watched(f"&resourceVersion={since}", 5) == [*added, *later]


def test_large_roles_and_bindings_grant_and_revoke_permissions(api: RunningApi) -> None:
    base, user = "/apis/rbac.authorization.k8s.io/v1/namespaces/default", api.authority.issue("u0")

    def role(resource: str) -> dict[str, Any]:
        resources = [resource, *(f"r{n}" for n in range(10_000))]
        rule = {"verbs": ["list"], "apiGroups": [""], "resources": resources}
        return {"metadata": {"name": "large"}, "rules": [rule]}

    def allowed() -> list[bool]:
        api.json("GET", f"{base}/roles")  # A consistent read waits for the watch cache.
        return [api.raw("GET", path, user=user)[0] == 200 for path in (PODS, f"{MAPS}?limit=1")]

    subjects = [{"kind": "User", "name": f"u{n}"} for n in range(3000)]
    binding = {"metadata": {"name": "large"}, "roleRef": {"kind": "Role", "name": "large"}}
    assert api.json("POST", f"{base}/roles", role("pods"))[0] == 201
    assert api.json("POST", f"{base}/rolebindings", binding | {"subjects": subjects})[0] == 201
    assert allowed() == [True, False]
    assert api.json("PUT", f"{base}/roles/large", role("configmaps"))[0] == 200
    assert allowed() == [False, True]
    api.json("PUT", f"{base}/rolebindings/large", binding | {"subjects": subjects[1:]})
    assert allowed() == [False, False]


def test_a_large_object_is_readable_at_once_in_its_other_version(api: RunningApi) -> None:
    path = "/apis/autoscaling/{}/namespaces/default/horizontalpodautoscalers"
    target = {"type": "Utilization", "averageUtilization": 7}
    metrics = [{"type": "Resource", "resource": {"name": "m", "target": target}}] * 2000
    scaled = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    spec = {"scaleTargetRef": scaled, "maxReplicas": 3, "metrics": metrics}
    large = {"metadata": {"name": "large"}, "spec": spec}
    assert api.json("POST", path.format("v2"), large)[0] == 201
    [old] = api.json("GET", path.format("v1"))[1]["items"]
    assert (old["spec"]["maxReplicas"], "metrics" in old["spec"]) == (3, False)
    assert api.json("DELETE", path.format("v1") + "/large")[0] == 200
    assert api.json("GET", path.format("v1"))[1]["items"] == []


def test_a_reader_does_not_wait_for_the_defaulting_of_another_namespace() -> None:
    class BlockedForm(StoredForm):
        def load_now(self, stored: bytes) -> None:
            return None

        async def load(self, stored: Sequence[bytes]) -> list[bytes]:
            raise bad_request("blocked")

    async def scenario(api_feed: Any) -> None:
        cache = ResourceCache(find("v1/configmaps"), lambda _: {})
        feed = VersionFeed(api_feed, cache, BlockedForm(), system_seams(), api_feed.read)
        feed.put("/registry/things/a/large", b"{}", 7)
        assert await feed.fresh_below("/registry/things/b/") == 9
        with pytest.raises(ApiError, match="blocked"):
            await feed.fresh_below("/registry/things/a/")
        await feed.stop()

    asyncio.run(scenario(SimpleNamespace(revision=9, fresh=lambda: asyncio.sleep(0), read=None)))


def test_an_error_lists_a_bounded_number_of_causes(api: RunningApi) -> None:
    pod = {"metadata": {"name": "p"}, "spec": {"containers": [{}] * 3000}}
    code, status = api.json("POST", PODS, pod)
    assert (code, len(status["details"]["causes"])) == (422, limits.MAX_CAUSES)
    assert "more errors" in status["message"]


def test_a_json_patch_that_nests_copies_is_invalid(api: RunningApi) -> None:
    api.json("POST", MAPS, {"metadata": {"name": "nested"}})
    copies = [{"op": "copy", "from": "/a", "path": "/a" * (2**n + 1)} for n in range(11)]
    patch = [{"op": "add", "path": "/a", "value": {}}, *copies]
    code, status = api.json(
        "PATCH", f"{MAPS}/nested", patch, Content_Type="application/json-patch+json"
    )
    assert (code, "levels deep" in status["message"]) == (422, True)


def test_deep_yaml_is_refused_and_many_small_aliases_are_accepted() -> None:
    with pytest.raises(BadRequest, match="nest"):
        yaml_codec.decode(b"a: " + b"[" * 500_000)
    assert yaml_codec.decode(b"a: &a [x]\nb: [" + b"*a," * 200 + b"]")["b"] == [["x"]] * 200


def test_an_object_with_too_many_values_may_shrink_but_not_grow() -> None:
    obj = {"kind": "K", "apiVersion": "v", "metadata": {"name": "n"}, "x": [0] * limits.MAX_VALUES}
    size = len(encoding.encode(obj))
    assert len(encoding.encode_bounded(obj, size + 1)) == size
    with pytest.raises(TooLarge, match='K "n" has more than'):
        encoding.encode_bounded(obj, size - 1)


@pytest.mark.parametrize("tail", [b"1e2", b"18446744073709551616", b"NaN", rb'"\ud800"', b"01"])
def test_worker_threads_decode_json_like_the_event_loop(tail: bytes) -> None:
    def outcome() -> str:
        try:
            return repr(json_codec.decode_any(b"[" + b"0," * 160_000 + tail + b"]")[-1])
        except BadRequest:
            return "refused"

    assert asyncio.run(offload.in_thread(outcome)) == outcome()


def test_a_simulation_runs_offloaded_work_inline() -> None:
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        assert runner.run(offload.in_thread(threading.get_ident)) == threading.get_ident()
