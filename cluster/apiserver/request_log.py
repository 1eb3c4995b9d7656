"""Records the form of each request, so that benchmarks can follow what clients really send.

Unlike the audit log, this log has the encodings and sizes, and no names of objects or users.
"""

from __future__ import annotations

import logging
import os

from cluster.apiserver import routing
from cluster.http.messages import Handler, Request, Response
from cluster.machinery.codec import json_codec

VARIABLE = "RAYKUBE_REQUEST_LOG"
BYTES_MAX = 256 << 20
log = logging.getLogger(__name__)


def recording(handle: Handler) -> Handler:
    """Wrap a handler if VARIABLE names a file. Several servers can append to the same file."""
    if not (path := os.environ.get(VARIABLE)):
        return handle

    async def record(request: Request) -> Response | None:
        nonlocal path
        try:
            if path:
                _append(path, request)
        except OSError as error:
            log.warning("stopped recording requests in %s: %s", path, error)
            path = ""
        return await handle(request)

    return record


def _append(path: str, request: Request) -> None:
    target = routing.parse(request.method, request.path, request.flag)
    headers = ("user-agent", "content-type", "accept")
    line = {
        "verb": target.verb if target else "nonresource",
        "resource": f"{target.plural}/{target.subresource}".rstrip("/") if target else "",
        **{name: request.headers.get(name, "") for name in headers},
        "parameters": sorted(name for name in request.query if request.parameter(name)),
        "bytes": len(request.body),
        "json": request.body[:1] in (b"{", b"["),
    }
    with open(path, "ab") as file:
        if file.tell() > BYTES_MAX:
            raise OSError(f"the file has more than {BYTES_MAX} bytes")
        file.write(json_codec.encode(line) + b"\n")
