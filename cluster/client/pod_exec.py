"""Runs a command in a container through the API server, as `kubectl exec` does."""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import Sequence
from urllib.parse import urlencode

from cluster.client.errors import UnknownOutcome
from cluster.client.paths import path, resource_of
from cluster.client.rest import Client
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.streaming.websocket import WebSocket

OUTPUT_BYTES_MAX = 1 << 16
_STATUS_CHANNEL = 3


async def execute(
    client: Client, pod: Object, container: str, command: Sequence[str]
) -> tuple[int, str]:
    """Run a command, and return its exit code and the end of its output.

    The caller must add a timeout. Raises ApiError or ClientError.
    """
    query = {"container": container, "command": command, "stdout": "true", "stderr": "true"}
    target = path(resource_of("pods"), meta.namespace(pod), meta.name(pod), "exec")
    headers = {
        "Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(client.seams.randomness.randbytes(16)).decode(),
        "Sec-WebSocket-Protocol": "v4.channel.k8s.io",
    }  # fmt: skip
    stream = await client.stream("GET", f"{target}?{urlencode(query, doseq=True)}", headers=headers)
    output, status, channel = b"", b"", 0
    with contextlib.closing(stream), contextlib.suppress(ConnectionError):
        socket = WebSocket(stream.upgraded(), is_client=True)
        while piece := await socket.receive():
            data = piece.data
            if piece.first and data:
                channel, data = data[0], data[1:]
            if channel == _STATUS_CHANNEL:
                status = (status + data)[:OUTPUT_BYTES_MAX]
            else:
                output = (output + data)[-OUTPUT_BYTES_MAX:]
    return _exit_code(status), output.decode(errors="replace")


def _exit_code(text: bytes) -> int:
    try:
        status = json.loads(text)
    except ValueError:
        raise UnknownOutcome("the connection closed before the command exited") from None
    if status.get("reason") == "NonZeroExitCode":
        return int(status["details"]["causes"][0]["message"])
    if status.get("status") != "Success":
        raise ApiError({"code": 500, **status})
    return 0
