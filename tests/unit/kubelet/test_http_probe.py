"""The HTTP requests of probes and hooks."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from actors.seams import system_seams
from cluster.kubelet.probing import http_probe
from cluster.kubelet.probing.handlers import Handlers, Target

REDIRECTS = {
    "/near": "/sick?x=1",
    "/far": "http://127.0.0.2:9/sick",
    "/self": "/self",
    "/round": "/round?again",
    "/round?again": "/round",
}


class Handler(BaseHTTPRequestHandler):
    def handle(self) -> None:
        if self.rfile.peek(1).startswith(b"G"):
            super().handle()
        else:
            self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    def do_GET(self) -> None:
        Handler.last_headers = self.headers
        target = REDIRECTS.get(self.path)
        self.send_response(302 if target else 500 if self.path == "/sick?x=1" else 200)
        if target:
            self.send_header("Location", target)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(scope="module")
def port() -> Iterator[int]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server.server_port
        server.shutdown()


def status(port: int, path: str) -> int:
    return asyncio.run(http_probe.get(system_seams().network, "127.0.0.1", port, path))[0]


def test_same_host_redirects_are_followed_and_others_are_returned(port: int) -> None:
    assert [status(port, path) for path in ("/well", "/near", "/far")] == [200, 500, 302]


@pytest.mark.parametrize("path", ["/round", "/self"])
def test_a_redirect_loop_ends(port: int, path: str) -> None:
    with pytest.raises(OSError, match="stopped after 10 redirects"):
        status(port, path)


def test_repeated_headers_are_all_sent_and_an_empty_value_removes_a_default(port: int) -> None:
    headers = [("X-A", "1"), ("x-a", "2"), ("Accept", "")]
    asyncio.run(http_probe.get(system_seams().network, "127.0.0.1", port, "/", headers=headers))
    assert (Handler.last_headers["X-A"], Handler.last_headers["Accept"]) == ("1, 2", None)


def test_a_hook_accepts_any_status_and_falls_back_to_http_without_credentials(port: int) -> None:
    def run(**more: object) -> str:
        hook = {"httpGet": {"port": port, "path": "/sick?x=1", **more}}
        handlers = Handlers(None, system_seams())
        return asyncio.run(handlers.run_hook(hook, Target({}, "id", "127.0.0.1")))

    assert run() == ""
    assert Handler.last_headers["User-Agent"].startswith("kube-lifecycle/")
    secret = [{"name": "Authorization", "value": "secret"}]
    assert "sent with HTTP" in run(scheme="HTTPS", httpHeaders=secret)
    assert "Authorization" not in Handler.last_headers
