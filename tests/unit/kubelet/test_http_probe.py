"""Which redirects a probe follows."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from actors.seams import system_seams
from cluster.kubelet.probing import http_probe

REDIRECTS = {
    "/near": "/sick?x=1",
    "/far": "http://127.0.0.2:9/sick",
    "/round": "/round?again",
    "/round?again": "/round",
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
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


def test_a_redirect_loop_ends(port: int) -> None:
    with pytest.raises(OSError, match="stopped after 10 redirects"):
        status(port, "/round")
