"""Runs a command in a container through the API server, as `kubectl exec` does."""

from __future__ import annotations

import base64
import contextlib
import json
from collections.abc import AsyncIterator, Sequence
from urllib.parse import urlencode

from cluster.client.errors import UnknownOutcome
from cluster.client.paths import path, resource_of
from cluster.client.rest import Client
from cluster.machinery.node_commands import Output
from cluster.machinery.status import ApiError
from cluster.streaming.websocket import WebSocket

OUTPUT_BYTES_MAX = 1 << 16
_STDIN, _STDOUT, _STDERR, _STATUS, _CLOSE = 0, 1, 2, 3, 255


class RemoteCommand:
    def __init__(self, socket: WebSocket, *, has_stdin: bool) -> None:
        self._socket, self._has_stdin = socket, has_stdin
        self._channel: int | None = None
        self._status = b""

    async def write(self, data: bytes) -> None:
        """Write to stdin. Raises ConnectionError after the command has exited."""
        if not self._has_stdin:
            raise ValueError("the command's stdin is closed, or was not opened with stdin=True")
        await self._socket.send_on_channel(_STDIN, data, as_base64=False)

    async def close_stdin(self) -> None:
        if self._has_stdin:
            self._has_stdin = False
            with contextlib.suppress(ConnectionError):
                await self._socket.send(bytes([_CLOSE, _STDIN]))

    async def read(self) -> Output | None:
        """Return the next output, or None after the exit. Raises ApiError or UnknownOutcome."""
        with contextlib.suppress(ConnectionError):
            while piece := await self._socket.receive():
                data = piece.data
                if piece.first:
                    self._channel = None
                if self._channel is None and data:
                    self._channel, data = data[0], data[1:]
                if self._channel == _STATUS:
                    self._status = (self._status + data)[:OUTPUT_BYTES_MAX]
                elif data:
                    return ("stderr" if self._channel == _STDERR else "stdout"), data
        self.exit_code()  # A broken connection must not look like the end of the output.
        return None

    def exit_code(self) -> int:
        return _exit_code(self._status)


@contextlib.asynccontextmanager
async def start(
    client: Client,
    pod: str,
    namespace: str,
    container: str,
    command: Sequence[str],
    *,
    stdin: bool = False,
) -> AsyncIterator[RemoteCommand]:
    """Start a command, and disconnect from it after the block. Raises ApiError or ClientError."""
    query = {"container": container, "command": command, "stdout": "true", "stderr": "true"}
    if stdin:
        query["stdin"] = "true"
    target = path(resource_of("pods"), namespace, pod, "exec")
    headers = {
        "Connection": "Upgrade",
        "Upgrade": "websocket",
        "Sec-WebSocket-Version": "13",
        "Sec-WebSocket-Key": base64.b64encode(client.seams.randomness.randbytes(16)).decode(),
        "Sec-WebSocket-Protocol": "v5.channel.k8s.io",
    }
    stream = await client.stream("GET", f"{target}?{urlencode(query, doseq=True)}", headers=headers)
    with contextlib.closing(stream):
        socket = WebSocket(stream.upgraded(), is_client=True)
        try:
            yield RemoteCommand(socket, has_stdin=stdin)
        finally:
            with contextlib.suppress(ConnectionError):
                await socket.close()  # A forked child may keep the connection itself open.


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
