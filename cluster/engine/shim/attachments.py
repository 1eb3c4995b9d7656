"""Serves the clients that are attached to a container's input and output.

A client connects to `FOLDER/attach.sock` and sends messages: kind (1 byte), length (4), payload.
The first is HELLO, with flags for the streams that it wants. A slow client slows the container
down, as a terminal would, and a client that stops reading is eventually dropped.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import struct
import time
from collections.abc import Callable

from cluster.engine.shim.polling import Poller

STDIN, STDOUT, STDERR, RESIZE, STDIN_END, HELLO = 0, 1, 2, 4, 5, 6
SOCKET = "attach.sock"
_HEAD = struct.Struct("!BI")
_PENDING_BYTES_MAX = 1 << 20
_MESSAGE_BYTES_MAX = 1 << 20
_READ_SIZE_BYTES = 65536
_CLIENTS_MAX = 64
_SILENT_S = 5.0


def message(kind: int, payload: bytes = b"") -> bytes:
    return _HEAD.pack(kind, len(payload)) + payload


class Messages:
    """Splits a byte stream into messages. An oversized message raises ValueError."""

    def __init__(self) -> None:
        self._held = bytearray()

    def feed(self, data: bytes) -> list[tuple[int, bytes]]:
        self._held += data
        found = []
        while len(self._held) >= _HEAD.size:
            kind, size = _HEAD.unpack_from(self._held)
            if size > _MESSAGE_BYTES_MAX:
                raise ValueError(f"a message of {size} bytes")
            end = _HEAD.size + size
            if len(self._held) < end:
                break
            found.append((kind, bytes(self._held[_HEAD.size : end])))
            del self._held[:end]
        return found


class StandardInput:
    """The write end of the process's stdin, with a buffer for unread input."""

    def __init__(self, poller: Poller, descriptor: int, once: bool) -> None:
        os.set_blocking(descriptor, False)
        self._poller, self._descriptor, self.once = poller, descriptor, once
        self._pending = bytearray()
        self._ending = False
        self.closed = False
        self.on_space: Callable[[], None] = lambda: None

    @property
    def full(self) -> bool:
        return len(self._pending) > _READ_SIZE_BYTES

    def write(self, data: bytes) -> None:
        if not self.closed and not self._ending:
            self._pending += data
            self._flush()

    def client_ended(self) -> None:
        """Handle a client's end of input. With stdinOnce, this closes stdin."""
        if self.once:
            self._ending = True
            self._flush()

    def _flush(self) -> None:
        while self._pending and not self.closed:
            try:
                del self._pending[: os.write(self._descriptor, self._pending)]
            except BlockingIOError:
                self._poller.watch(self._descriptor, select.POLLOUT, lambda _: self._flush())
                return
            except OSError:  # The process has closed its stdin.
                self._pending.clear()
                self.close()
        if not self.closed:
            self._poller.unwatch(self._descriptor)
            if self._ending:
                self.close()
        self.on_space()

    def close(self) -> None:
        if not self.closed:
            self.closed = True
            self._poller.unwatch(self._descriptor)
            os.close(self._descriptor)


class _Client:
    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        self.connection = connection
        self.messages = Messages()
        self.pending = bytearray()
        self.wants = 0
        self.leaves = False
        self.moved_s = time.monotonic()

    def hears(self, kind: int) -> bool:
        return bool(self.wants & 1 << kind)


class Attachments:
    def __init__(
        self,
        poller: Poller,
        folder: str,
        stdin: StandardInput | None,
        resize: Callable[[int, int], None],
    ) -> None:
        self._poller, self._stdin, self._resize = poller, stdin, resize
        self._clients: dict[int, _Client] = {}
        self._listener = _listen(folder)
        poller.watch(self._listener.fileno(), select.POLLIN, self._accept)
        if stdin is not None:
            stdin.on_space = self._watch_all

    @property
    def full(self) -> bool:
        """Whether a client's backlog is so large that reading output should pause."""
        return any(len(c.pending) > _PENDING_BYTES_MAX for c in self._clients.values())

    @property
    def unsent(self) -> bool:
        return any(c.pending for c in self._clients.values())

    @property
    def timed(self) -> bool:
        """Whether any attached client can time out, because it has unread output or has closed
        stdin.
        """
        return any(c.pending or c.leaves for c in self._clients.values())

    def _accept(self, _events: int) -> None:
        connection, _ = self._listener.accept()
        if len(self._clients) >= _CLIENTS_MAX:
            connection.close()
            return
        client = _Client(connection)
        self._clients[connection.fileno()] = client
        self._watch(client)

    def _watch_all(self) -> None:
        for client in self._clients.values():
            self._watch(client)

    def _watch(self, client: _Client) -> None:
        reads = self._stdin is None or not self._stdin.full
        events = (select.POLLIN if reads else 0) | (select.POLLOUT if client.pending else 0)
        descriptor = client.connection.fileno()
        self._poller.watch(descriptor, events, lambda found: self._serve(client, found))

    def _serve(self, client: _Client, events: int) -> None:
        if events & select.POLLOUT:
            self._send(client)
        if events & (select.POLLIN | select.POLLHUP | select.POLLERR):
            self._receive(client)

    def _receive(self, client: _Client) -> None:
        try:
            data = client.connection.recv(_READ_SIZE_BYTES)
            found = client.messages.feed(data)
        except BlockingIOError:
            return
        except (OSError, ValueError):
            data, found = b"", []
        for kind, payload in found:
            self._handle(client, kind, payload)
        if not data:
            self._drop(client)

    def _handle(self, client: _Client, kind: int, payload: bytes) -> None:
        if kind == HELLO and payload:
            client.wants = payload[0]
        elif kind == RESIZE and len(payload) == 4:
            self._resize(*struct.unpack("!HH", payload))
        elif self._stdin is not None and client.hears(STDIN):
            if kind == STDIN:
                self._stdin.write(payload)
                if self._stdin.full:
                    self._watch_all()
            elif kind == STDIN_END:
                self._end_input(client, self._stdin)

    def _end_input(self, client: _Client, stdin: StandardInput) -> None:
        """Handle the end of a client's input.

        If stdin stays open, the client is dropped once the output goes quiet, because the program
        may wait for more input forever.
        """
        client.wants &= ~(1 << STDIN)
        stdin.client_ended()
        client.leaves, client.moved_s = not stdin.once, time.monotonic()

    def output(self, kind: int, data: bytes) -> None:
        """Forward the container's output to the clients."""
        for client in list(self._clients.values()):
            if client.hears(kind):
                if not client.pending:
                    client.moved_s = time.monotonic()
                client.pending += message(kind, data)
                self._send(client)

    def _send(self, client: _Client) -> None:
        try:
            while client.pending:
                del client.pending[: client.connection.send(client.pending)]
                client.moved_s = time.monotonic()
        except BlockingIOError:
            pass
        except OSError:
            self._drop(client)
            return
        self._watch(client)

    def drop_silent(self) -> None:
        """Disconnect the clients that have stopped reading, or are idle after closing their
        input.
        """
        now_s = time.monotonic()
        for client in list(self._clients.values()):
            if (client.pending or client.leaves) and now_s - client.moved_s > _SILENT_S:
                self._drop(client)

    def _drop(self, client: _Client) -> None:
        descriptor = client.connection.fileno()
        if self._clients.pop(descriptor, None) is None:
            return
        self._poller.unwatch(descriptor)
        client.connection.close()
        if self._stdin is not None and client.hears(STDIN):
            self._stdin.client_ended()

    def close(self) -> None:
        """Close all connections, which signals to clients that the container has exited."""
        for client in list(self._clients.values()):
            self._drop(client)
        self._poller.unwatch(self._listener.fileno())
        self._listener.close()


def _listen(folder: str) -> socket.socket:
    """Listen on a relative path, because the full path may be too long for a socket."""
    listener = socket.socket(socket.AF_UNIX)
    os.chdir(folder)
    try:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(SOCKET)
        listener.bind(SOCKET)
        os.chmod(SOCKET, 0o600)
    finally:
        os.chdir("/")
    listener.listen(8)
    listener.setblocking(False)
    return listener
