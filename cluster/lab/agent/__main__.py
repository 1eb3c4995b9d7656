"""Serves the runner's requests, `POST /TOKEN/VERB[/NUMBER...]`, all of which are idempotent.

The clients do not depend on the runner between requests, so faults may disconnect the two.
"""

from __future__ import annotations

import hmac
import json
import os
import signal
import socket
import socketserver
import sys
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

from .clients import Clients
from .clock import clock_id
from .open_loop import OpenLoop
from .sessions import describe


def _verbs(settings: dict[str, Any], pod: int, directory: Path) -> dict[str, Any]:
    """Return the handlers of a stress test's load generator, or of an experiment's clients."""
    if settings.get("open_loop"):
        load = OpenLoop(settings, pod)
        return {"probe": load.probe, "start": load.start, "stop": load.stop, "read": load.read}
    clients = Clients(settings, pod, directory)
    return {
        "clock": lambda: (clock_id(), time.monotonic()),
        "probe": clients.probe,
        "start": clients.start,
        "stop": clients.stop,
        "journal": clients.journal.page,
    }


def serve(settings: dict[str, Any], verbs: dict[str, Any], address: str) -> None:
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            token, _, request = self.path[1:].partition("/")
            verb, *arguments = request.split("/")
            if not hmac.compare_digest(token.encode(), settings["token"].encode()):
                self.send_error(403)
                return
            body = json.dumps(verbs[verb](*map(int, arguments))).encode()
            self.send_response(200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: Any) -> None:
            pass

    class Server(socketserver.ThreadingTCPServer):
        address_family = socket.AF_INET6 if ":" in address else socket.AF_INET
        allow_reuse_address = daemon_threads = True

    Server((address, settings["port"]), Handler).serve_forever()


def main(pod: str, directory: str) -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # PID 1 has no default handler.
    settings = json.loads(Path(__file__).with_name("settings.json").read_bytes())
    try:
        verbs = _verbs(settings, int(pod), Path(directory))
    except Exception as error:
        sys.exit(describe(error))
    serve(settings, verbs, os.environ["POD_IP"])


if __name__ == "__main__":
    main(*sys.argv[1:])
