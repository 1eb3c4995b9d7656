"""An HTTP server that records POST requests."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class PostCollector:
    """Records the bodies and headers of accepted requests. A `status` of 400 or more rejects
    them.

    Header names are in lower case.
    """

    def __init__(self) -> None:
        self.status = 204
        self.bodies: list[bytes] = []
        self.headers: list[dict[str, str]] = []
        self.url = ""


@contextmanager
def running() -> Iterator[PostCollector]:
    made = PostCollector()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"]))
            if made.status < 400:
                made.bodies.append(body)
                made.headers.append({k.lower(): v for k, v in self.headers.items()})
            self.send_response(made.status)
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            """Suppress request logging."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    made.url = f"http://127.0.0.1:{server.server_address[1]}/taken?a=b"
    thread = threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True)
    thread.start()
    yield made
    server.shutdown()
    server.server_close()
