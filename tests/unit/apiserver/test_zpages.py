"""`/statusz` and `/flagz`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
import yaml
from api_fixture import RunningApi

from actors.seams import system_seams
from cluster.client.pages import Pages
from cluster.http.messages import Response
from cluster.http.zpages import ZPages
from cluster.machinery.status import ApiError

STARTED_S = 1_800_000_000.0
OBJECT = "application/json;as={};v={};g=config.k8s.io"


def answer(path: str, accept: str = "", **settings: Any) -> Response:
    """Return the page of a component that has run for an hour, a minute and a second."""
    now_s = [STARTED_S]
    pages = ZPages("kube-scheduler", settings, ["/metrics/slis"], lambda: now_s[0])
    now_s[0] += 3661
    request: Any = SimpleNamespace(path=path, headers={"accept": accept})
    found = pages.answer(request)
    assert found is not None
    return found


@pytest.mark.parametrize("accept", ["", "*/*", "text/plain", "application/json, */*"])
def test_the_default_response_is_text(accept: str) -> None:
    text = answer("/statusz", accept).body.decode()
    assert text.startswith("\nkube-scheduler statusz\nWarning: This endpoint is not meant to be ")
    assert "\nUp: 1 hr 01 min 01 sec\n" in text
    assert "\nPaths: /flagz /metrics /statusz\n" in text


def test_the_response_has_the_requested_version() -> None:
    found = answer("/statusz", OBJECT.format("Statusz", "v1beta1"))
    told = json.loads(found.body)
    assert (told["apiVersion"], told["metadata"]) == (
        "config.k8s.io/v1beta1",
        {"name": "kube-scheduler"},
    )
    assert (told["startTime"], told["uptimeSeconds"]) == ("2027-01-15T08:00:00Z", 3661)
    assert "Warning" not in found.headers
    older = answer("/statusz", OBJECT.format("Statusz", "v1alpha1"))
    assert "deprecated" in older.headers["Warning"]


@pytest.mark.parametrize(
    "accept", ["application/json", "image/png", OBJECT.format("Flagz", "v1beta1")]
)
def test_unrequested_formats_are_not_served(accept: str) -> None:
    with pytest.raises(ApiError, match="only the following media types are accepted") as caught:
        answer("/statusz", accept)
    assert caught.value.code == 406


def test_settings_are_shown_without_secrets() -> None:
    client = {"servers": ["https://a"], "token": "t0p", "key": "-----BEGIN PRIVATE KEY-----"}
    accept = OBJECT.format("Flagz", "v1beta1").replace("json", "yaml")
    flags = yaml.safe_load(answer("/flagz", accept, client=client, name="a", port=7).body)["flags"]
    assert (flags["name"], flags["port"]) == ("a", "7")
    assert json.loads(flags["client"]) == {
        "servers": ["https://a"],
        "token": "[REDACTED]",
        "key": "[REDACTED]",
    }


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    running = RunningApi(tmp_path_factory.mktemp("api"), event_ttl_s=77)
    yield running
    running.close()


def test_the_api_server_serves_zpages_to_monitoring_users(api: Any) -> None:
    assert "\nevent_ttl_s: 77\n" in api.raw("GET", "/flagz")[2].decode()
    assert (
        "Paths: /flagz /healthz /livez /metrics /readyz " in api.raw("GET", "/statusz")[2].decode()
    )
    assert {"/flagz", "/statusz"} <= set(api.json("GET", "/")[1]["paths"])
    assert api.raw("GET", "/statusz", user=api.authority.issue("tom"))[0] == 403


def test_managers_and_schedulers_serve_zpages_next_to_metrics() -> None:
    pages = Pages(system_seams(), "kube-scheduler", {"/metrics": lambda: "m 1\n"}, {"name": "s-0"})

    def ask(path: str, accept: str = "") -> Response:
        request: Any = SimpleNamespace(method="GET", path=path, headers={"accept": accept})
        return asyncio.run(pages._answer(request))

    assert ask("/metrics").body == b"m 1\n"
    assert b"\nkube-scheduler flagz\n" in ask("/flagz").body
    assert ask("/statusz", "image/png").status == 406
    assert ask("/other").body == b"there are /metrics, /flagz, /statusz\n"
