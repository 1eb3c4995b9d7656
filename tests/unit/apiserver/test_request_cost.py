"""Large requests are bounded, and do not keep the server from serving other clients."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from api_fixture import RunningApi
from patience import seconds

from actors.simulation.loop import VirtualLoop
from cluster.apiserver import bodies
from cluster.machinery import limits
from cluster.machinery.codec import json_codec, yaml_codec
from cluster.machinery.errors import BadRequest, TooLarge
from cluster.storage import encoding, offload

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


def test_a_table_watch_delivers_large_and_small_events_in_order(api: RunningApi) -> None:
    version = api.json("GET", MAPS)[1]["metadata"]["resourceVersion"]
    path = f"{MAPS}?watch=1&timeoutSeconds=2&resourceVersion={version}"
    for obj in (large_map("first"), {"metadata": {"name": "second"}}):
        assert api.json("POST", MAPS, obj)[0] == 201
    body = api.raw("GET", path, None, {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"})[2]
    events = [json.loads(line)["object"] for line in body.splitlines()]
    assert [event["rows"][0]["cells"][0] for event in events] == ["first", "second"]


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
