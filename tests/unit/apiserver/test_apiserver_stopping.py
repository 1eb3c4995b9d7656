"""A server that starts or stops gives no wrong responses and interrupts no requests."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
import socket
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from api_fixture import KUBECTL, RunningApi
from patience import eventually, seconds

from actors.seams.clock import SystemClock
from cluster.apiserver import app
from cluster.apiserver.handlers import watching
from cluster.http import listener
from raftstore.testing import MemoryStore

MAPS = "/api/v1/namespaces/default/configmaps"


@pytest.fixture
def api(tmp_path: Path) -> Iterator[RunningApi]:
    running = RunningApi(tmp_path)
    yield running
    running.close()


@pytest.fixture
def patient_api(monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Any:
    """Return a server that waits for the next request on idle connections when it stops."""
    monkeypatch.setattr(listener, "Limits", partial(listener.Limits, ending_idle_s=seconds()))
    return request.getfixturevalue("api")


@contextlib.contextmanager
def connected(api: RunningApi) -> Iterator[http.client.HTTPSConnection]:
    link = http.client.HTTPSConnection("127.0.0.1", api.port, context=api._tls(api.admin))
    link.connect()
    with contextlib.closing(link):
        yield link


def ask(link: http.client.HTTPSConnection, path: str, method: str = "GET") -> Any:
    link.request(method, path)
    answer = link.getresponse()
    return answer.status, {k.lower(): v for k, v in answer.getheaders()}, answer.read()


def in_background(work: Any) -> threading.Thread:
    thread = threading.Thread(target=work)
    thread.start()
    return thread


def test_an_active_connection_gets_connection_close(patient_api: RunningApi) -> None:
    """Invariant: A graceful stop leaves no outcome unknown: the last response closes the
    connection, and 408 means that the request was not executed.

    Implemented in `http.connection.HttpConnection.end_soon`. See also
    `test_a_write_that_gets_408_is_resent_on_a_new_connection`.
    """
    api = patient_api
    with connected(api) as link:
        assert "connection" not in ask(link, MAPS)[1]
        stopping = in_background(api.stop)
        eventually(lambda: all(each._ending for each in api.server._listener._connections))
        status, headers, _ = ask(link, MAPS)
        assert (status, headers["connection"]) == (200, "close")
        stopping.join()
    api.start()


def test_an_idle_connection_gets_408_and_is_closed(api: RunningApi) -> None:
    with connected(api) as link:
        ask(link, MAPS)
        in_background(api.stop).join()
        assert link.sock is not None
        link.sock.settimeout(seconds())
        told = link.sock.recv(1000)
        assert told.startswith(b"HTTP/1.1 408 ")
        assert b"Connection: close" in told
        assert link.sock.recv(1000) == b""
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", api.port))
    api.start()


@pytest.mark.parametrize("asked", ["Connection: close", "Connection: Upgrade\r\nUpgrade: none"])
def test_a_client_that_keeps_a_closing_connection_does_not_delay_shutdown(
    api: RunningApi, asked: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With these limits, a server that waited for the client would make `stop` time out."""
    monkeypatch.setattr(listener, "STREAMS_S", 3600.0)
    monkeypatch.setattr(listener, "ANSWERS_S", 3600.0)
    with connected(api) as link:
        link.sock.sendall(f"GET /version HTTP/1.1\r\nHost: a\r\n{asked}\r\n\r\n".encode())
        link.sock.settimeout(seconds())
        while b"HTTP/1.1 " not in link.sock.recv(1000):
            pass
        api.stop()
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            while link.sock.recv(1000):  # This times out unless the server has closed its end.
                pass
    monkeypatch.undo()
    api.start()
    assert api.json("GET", "/version")[0] == 200


def test_watches_are_closed_cleanly_and_staggered(
    api: RunningApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(watching, "DRAINED_WITHIN_S", 0.5)
    ends: list[float] = []
    bodies: list[bytes] = []

    def watch() -> None:
        with connected(api) as link:
            bodies.append(ask(link, f"{MAPS}?watch=1&resourceVersion=0")[2])  # a whole answer
            ends.append(time.monotonic())

    watches = [in_background(watch) for _ in range(8)]
    while api.server._context.metrics.watchers < 8:
        time.sleep(0.01)
    api.json("POST", MAPS, {"metadata": {"name": "last"}})
    api.stop()
    for thread in watches:
        thread.join()
    assert all(json.loads(body.splitlines()[-1])["type"] == "ADDED" for body in bodies)
    assert max(ends) - min(ends) > 0.05
    api.start()


def test_readiness_fails_first(patient_api: RunningApi) -> None:
    api = patient_api
    with connected(api) as link:
        ask(link, MAPS)  # The server has now completed the handshake.
        stopping = in_background(api.stop)
        while not api.server._draining.is_set():
            time.sleep(0.001)
        status, _, body = ask(link, "/readyz?verbose")
        assert status == 500
        assert b"[-]shutdown failed" in body
    stopping.join()
    api.start()


def test_a_server_keeps_serving_during_the_shutdown_delay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The delay gives load balancers time to remove the server."""
    shutdown_delay_s, delay_over = 12.345, asyncio.Event()

    async def sleep(_clock: SystemClock, delay_s: float) -> None:
        await (delay_over.wait() if delay_s == shutdown_delay_s else asyncio.sleep(delay_s))

    monkeypatch.setattr(SystemClock, "sleep", sleep)
    api = RunningApi(tmp_path, shutdown_delay_s=shutdown_delay_s)
    stopping = in_background(api.stop)
    while not api.server._leaving:
        time.sleep(0.001)
    assert api.raw("GET", "/readyz")[0] == 500
    status = api.raw("GET", MAPS)[0]  # on a new connection
    assert status == 200
    endpoints = "/api/v1/namespaces/default/endpoints/kubernetes"
    while api.json("GET", endpoints)[1].get("subsets"):
        time.sleep(0.01)
    assert not api.server._draining.is_set()
    api._loop.call_soon_threadsafe(delay_over.set)
    stopping.join()
    api.start()
    api.close()


class SlowStore(MemoryStore):
    """Its first big read waits until `let_go`."""

    def __init__(self) -> None:
        super().__init__()
        self.let_go = asyncio.Event()

    async def range(self, *args: Any, **options: Any) -> Any:
        if options.get("limit"):
            await self.let_go.wait()
        return await super().range(*args, **options)


@pytest.mark.needs("kubectl")
def test_a_starting_server_returns_503(tmp_path: Path) -> None:
    """Without roles and CRDs, it would reject allowed requests and report objects as missing.

    Invariant: A starting server serves no request until it has loaded its caches.

    Implemented in `app.App`. See also `test_a_starting_server_is_skipped`.
    """
    api = RunningApi(tmp_path)
    api.json("POST", MAPS, {"metadata": {"name": "there"}})
    api.stop()
    slow = SlowStore()
    slow.__dict__.update({k: v for k, v in api.store.__dict__.items() if k != "let_go"})
    api.store = slow
    starting = in_background(api.start)
    while True:
        with contextlib.suppress(OSError):
            assert api.raw("GET", "/livez")[0] == 500
            break
        time.sleep(0.01)
    for path in (MAPS, "/api", "/apis", "/openapi/v2", f"{MAPS}?watch=1"):
        status, headers, body = api.raw("GET", path)
        assert (status, headers["retry-after"]) == (503, "1"), path
        assert json.loads(body)["message"] == app._starting().message
    assert api.raw("GET", "/readyz")[0] == 500
    if KUBECTL is not None:  # kubectl retries by itself
        asked = subprocess.Popen(api.command("get", "configmap", "there"), stdout=subprocess.PIPE)
        with pytest.raises(subprocess.TimeoutExpired):
            asked.wait(1)
    api._loop.call_soon_threadsafe(slow.let_go.set)
    starting.join()
    assert api.json("GET", f"{MAPS}/there")[0] == 200
    if KUBECTL is not None:
        assert b"there" in asked.communicate(timeout=seconds())[0]
        assert asked.returncode == 0
    api.close()


def test_watches_resume_on_a_restarted_server(api: RunningApi) -> None:
    """Invariant: Watches can resume at any server, even one that has just started, and miss, repeat
    and reorder nothing.

    Implemented in `feed.Feed._load`, `watcher.Watcher`.
    """
    before = api.json("POST", MAPS, {"metadata": {"name": "a"}})[1]
    for name in ("b", "c"):
        api.json("POST", MAPS, {"metadata": {"name": name}})
    api.json("DELETE", f"{MAPS}/b")
    api.stop()
    api.start()
    version = before["metadata"]["resourceVersion"]
    status, _, body = api.raw("GET", f"{MAPS}?watch=1&resourceVersion={version}&timeoutSeconds=1")
    events = [json.loads(line) for line in body.splitlines()]
    seen = [(event["type"], event["object"]["metadata"]["name"]) for event in events]
    assert (status, seen) == (200, [("ADDED", "b"), ("ADDED", "c"), ("DELETED", "b")])


def test_after_compaction_a_new_server_starts_at_the_compact_revision(api: RunningApi) -> None:
    first = api.json("POST", MAPS, {"metadata": {"name": "a"}})[1]["metadata"]["resourceVersion"]
    second = api.json("POST", MAPS, {"metadata": {"name": "b"}})[1]["metadata"]["resourceVersion"]
    api.call(api.store.compact(int(second)))
    api.stop()
    api.start()
    gone = api.json("GET", f"{MAPS}?watch=1&resourceVersion={first}")[1]
    assert (gone["type"], gone["object"]["code"]) == ("ERROR", 410)
    api.json("POST", MAPS, {"metadata": {"name": "c"}})
    query = f"watch=1&resourceVersion={second}&timeoutSeconds=1"
    _, _, body = api.raw("GET", f"{MAPS}?{query}")
    names = [json.loads(line)["object"]["metadata"]["name"] for line in body.splitlines()]
    assert names == ["c"]
