"""The server's side of an HTTP/1.1 connection. h11 does the parsing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from http import HTTPStatus

import h11

from raftstore.grpc_server.headers import MAX_BYTES
from raftstore.grpc_server.limits import Budget, ClientConnection
from raftstore.grpc_server.request import TEXT, Request, next_signal

READ_AHEAD_BYTES = 64 << 10


class Http1Connection(ClientConnection):
    """An HTTP/1.1 server connection, which passes requests to `handle` one at a time."""

    def __init__(self, handle: Callable[[Request], None], budget: Budget) -> None:
        super().__init__(budget)
        self._handle = handle
        self.parser = h11.Connection(h11.SERVER, MAX_BYTES)
        self._request: Request | None = None
        self._leaving = False
        self.room = asyncio.Event()

    def leave(self) -> None:
        self._leaving = True
        if self._request is None:
            self.close()

    def closed(self, error: Exception | None) -> None:
        super().closed(error)
        request, self._request = self._request, None
        if request is not None:
            request.release()
            request.cancel_handler()

    def resume_writing(self) -> None:
        super().resume_writing()
        self.room.set()

    def data_received(self, data: bytes) -> None:
        self.parser.receive_data(data)
        self._read_events()
        self.budget.enforce()

    def _read_events(self) -> None:
        try:
            while (event := self.parser.next_event()) not in (h11.NEED_DATA, h11.PAUSED):
                self._on_event(event)
        except h11.RemoteProtocolError as error:
            self._reject(HTTPStatus(error.error_status_hint), f"malformed HTTP request: {error}\n")
            return
        is_ahead = self.held_bytes > READ_AHEAD_BYTES
        is_pipelined = event is h11.PAUSED and bool(self.parser.trailing_data[0])
        self.set_reading(not is_ahead and not is_pipelined)

    def _on_event(self, event: object) -> None:
        if isinstance(event, h11.Request):
            headers = {**dict(event.headers), b":method": event.method, b":path": event.target}
            self._request = _Http1Request(self, headers)
            self._handle(self._request)
        elif self._request is not None:
            data = event.data if isinstance(event, h11.Data) else b""
            self._request.received(data, isinstance(event, h11.EndOfMessage))

    def _reject(self, status: HTTPStatus, text: str) -> None:
        if self.parser.our_state in (h11.IDLE, h11.SEND_RESPONSE):
            body = text.encode()
            self.send_head(status, {**TEXT, "content-length": str(len(body))}, last=True)
            self.write(body)
        self.close()
        self.closed(None)

    def send(self, event: h11.Event) -> None:
        self.write(self.parser.send(event) or b"")

    def send_head(self, status: HTTPStatus, headers: Mapping[str, str], last: bool) -> None:
        fields = [*headers.items(), *([("connection", "close")] if last or self._leaving else [])]
        self.send(h11.Response(status_code=status.value, reason=status.phrase, headers=fields))

    def end_response(self) -> None:
        self.send(h11.EndOfMessage())
        self._request = None
        if self._leaving or not (self.parser.our_state is self.parser.their_state is h11.DONE):
            self.close()
            return
        self.parser.start_next_cycle()
        self._read_events()


class _Http1Request(Request):
    __slots__ = ()
    connection: Http1Connection

    async def read_more(self) -> None:
        if self.connection.parser.they_are_waiting_for_100_continue and not self.gone:
            self.connection.send(h11.InformationalResponse(status_code=100, headers=[]))
        self.connection.set_reading(True)
        await super().read_more()

    def start(self, status: HTTPStatus, headers: Mapping[str, str]) -> None:
        self.started = True
        if not self.gone:
            self.connection.send_head(status, headers, last=not self.ended)

    async def write(self, data: bytes) -> None:
        if data and not self.gone:
            self.connection.send(h11.Data(data))
        await self._drain()

    async def respond(self, status: HTTPStatus, headers: Mapping[str, str], body: bytes) -> None:
        await self._drain()  # Responses to pipelined HEAD requests never pass through `write`.
        await super().respond(status, headers, body)

    async def _drain(self) -> None:
        self.connection.flush()
        while not self.connection.writable:
            await next_signal(self.connection.room)

    def end(self) -> None:
        if not self.gone:
            self.release()
            self.connection.end_response()

    def abort(self) -> None:
        if not self.gone:
            self.connection.abort()
