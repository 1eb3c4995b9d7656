"""The SPDY/3.1 client for CRI's exec and attach streaming URLs."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Mapping
from typing import Any

from actors.seams.network import Network
from actors.tasks import Tasks
from actors.tls import unverified_context
from cluster.engine.interface.containers import RuntimeFailure
from cluster.engine.interface.interactive import StreamOptions
from cluster.http import client
from cluster.http.client_connection import ConnectionLost
from cluster.streaming.link import Link
from cluster.streaming.spdy.connection import Connection, Stream
from cluster.streaming.spdy.errors import SpdyError
from cluster.streaming.spdy.session import Session

COMMAND_PROTOCOL = "v4.channel.k8s.io"
_HANDSHAKE_TIMEOUT_S = 30.0
_STATUS_SIZE_BYTES_MAX = 1 << 20
_KUBELET_PREFIXES = (
    "Internal error occurred: ",
    "error executing command in container: ",
    "failed to exec in container: ",
)
"""The error prefixes that the kubelet adds itself."""


class _LenientChannel:
    """A connection wrapper that ignores errors when it writes flow control acknowledgements."""

    def __init__(self, link: Link) -> None:
        self._link = link

    async def read(self) -> bytes:
        return await self._link.read()

    async def write(self, data: bytes, *, urgent: bool = False) -> None:
        """Write data. Acknowledgements to a server that has already closed are dropped."""
        with contextlib.suppress(*((ConnectionError,) if urgent else ())):
            await self._link.write(data, urgent=urgent)

    def close(self) -> None:
        self._link.close()


class Spdy:
    """A client connection to a streaming URL."""

    def __init__(self, link: Link) -> None:
        self._link = link
        # spdystream servers have no flow control and close after their last frame. A WINDOW_UPDATE
        # sent then would reset the connection before the rest is read.
        session = Session(client=True, acknowledge=False)
        self._connection = Connection(_LenientChannel(link), session, lambda _stream: None)
        self._tasks = Tasks()
        self._tasks.run("cri stream", self._run())

    async def _run(self) -> None:
        with contextlib.suppress(SpdyError, ConnectionError):
            await self._connection.run()

    async def open(self, headers: Mapping[str, str]) -> Stream:
        return await self._connection.open(headers)

    async def close(self) -> None:
        await self._tasks.stop()
        self._link.abort()


async def connect(network: Network, url: str, protocol: str) -> Spdy:
    """Connect to the runtime's streaming server. Raises RuntimeFailure."""
    try:
        parsed = client.Url.parse(url)
    except ValueError as error:
        raise RuntimeFailure(
            "ExecFailed", "the runtime returned an invalid streaming URL"
        ) from error
    try:
        async with asyncio.timeout(_HANDSHAKE_TIMEOUT_S):
            return Spdy(await _upgrade(network, parsed, protocol))
    except (OSError, TimeoutError, ConnectionLost) as error:
        text = (
            f"the runtime's streaming server at {parsed.authority}: {str(error) or 'no response'}"
        )
        raise RuntimeFailure("ExecFailed", text) from error


async def _upgrade(network: Network, url: client.Url, protocol: str) -> Link:
    headers = {
        "Connection": "Upgrade",
        "Upgrade": "SPDY/3.1",
        "X-Stream-Protocol-Version": protocol,
    }
    # Streaming servers use self-signed certificates. The URL is the secret.
    tls = unverified_context() if url.secure else None
    connection = await client.connect(network, url.host, url.port, tls)
    try:
        connection.send(client.encode_request("POST", url.target, url.authority, headers.items()))
        status, _ = await connection.head()
        if not connection.switched:
            raise ConnectionRefusedError(f"expected a protocol upgrade, found status {status}")
    except BaseException:
        connection.close()
        raise
    return connection.upgraded()


class _Input:
    def __init__(self, stream: Stream) -> None:
        self._stream = stream
        self._tasks = Tasks()
        self._end: asyncio.Task[None] | None = None

    async def write(self, data: bytes) -> None:
        await self._stream.write(data)

    def close(self) -> None:
        if self._end is None:
            self._end = self._tasks.run("end of input", self._finish())

    async def _finish(self) -> None:
        with contextlib.suppress(ConnectionError):
            await self._stream.finish()

    async def stop(self) -> None:
        await self._tasks.stop()


class RemoteCommand:
    """Implements `interactive.Running` over the streams of one connection."""

    def __init__(self, connection: Spdy, streams: Mapping[str, Stream]) -> None:
        self._connection, self._status = connection, streams["error"]
        self.stdin = _Input(streams["stdin"]) if "stdin" in streams else None
        self.stdout, self.stderr = streams.get("stdout"), streams.get("stderr")
        self._sizes = streams.get("resize")
        self._size: tuple[int, int] | None = None
        self._tasks = Tasks()
        self._resizing: asyncio.Task[None] | None = None

    def resize(self, columns: int, rows: int) -> None:
        """Send the terminal size. If several changes are pending, only the latest is sent."""
        self._size = (columns, rows)
        if self._sizes is not None and (self._resizing is None or self._resizing.done()):
            self._resizing = self._tasks.run("resize", self._send_sizes(self._sizes))

    async def _send_sizes(self, stream: Stream) -> None:
        with contextlib.suppress(ConnectionError):
            while self._size is not None:
                (columns, rows), self._size = self._size, None
                await stream.write(json.dumps({"Width": columns, "Height": rows}).encode() + b"\n")

    async def wait(self) -> int:
        """Wait for the command to exit, and return its exit code.

        Raises RuntimeFailure if the command could not run or the runtime reported no exit code.
        """
        text = b""
        while len(text) < _STATUS_SIZE_BYTES_MAX and (data := await self._status.read()):
            text += data
        return exit_code(text)

    async def close(self) -> None:
        await self._tasks.stop()
        if self.stdin is not None:
            await self.stdin.stop()
        await self._connection.close()


def exit_code(text: bytes) -> int:
    """Parse the final status of v4.channel.k8s.io. Raises RuntimeFailure."""
    try:
        status: dict[str, Any] = json.loads(text)
    except ValueError:
        raise RuntimeFailure("SessionFailed", "the runtime reported no exit status") from None
    if status.get("status") == "Success":
        return 0
    for cause in (status.get("details") or {}).get("causes") or ():
        if cause.get("reason") == "ExitCode" and str(cause.get("message")).isdigit():
            return int(cause["message"])
    message = str(status.get("message") or "the command failed")
    for prefix in _KUBELET_PREFIXES:
        message = message.removeprefix(prefix)
    raise RuntimeFailure("ExecFailed", message)


async def command(network: Network, url: str, wanted: StreamOptions) -> RemoteCommand:
    """Open the streams of a command. Raises RuntimeFailure."""
    connection = await connect(network, url, COMMAND_PROTOCOL)
    names = ["error"]
    names += [name for name in ("stdin", "stdout", "stderr") if getattr(wanted, name)]
    names += ["resize"] if wanted.tty else []
    try:
        streams = {name: await connection.open({"streamtype": name}) for name in names}
    except ConnectionError as error:
        await connection.close()
        raise RuntimeFailure("ExecFailed", f"the runtime's streaming server: {error}") from error
    return RemoteCommand(connection, streams)
