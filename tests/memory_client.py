"""A client that passes bytes directly to a server's protocol, for exact and repeatable tests."""

from __future__ import annotations

import asyncio

from raftstore.grpc_server import frames
from raftstore.grpc_server.headers import block

GREETING = frames.PREFACE + frames.settings({})


def headers(stream: int, path: str, flags: int = 0, **more: str) -> bytes:
    """Return the HEADERS frame of a gRPC call."""
    fields = {":method": "POST", ":path": path, "content-type": "application/grpc", **more}
    return frames.frame(frames.HEADERS, frames.END_HEADERS | flags, stream, block(fields))


def data(stream: int, content: bytes, flags: int = 0) -> bytes:
    """Return DATA frames. The last one has the flags."""
    size = frames.MAX_FRAME_BYTES
    *parts, last = [content[at : at + size] for at in range(0, len(content) or 1, size)]
    first = b"".join(frames.frame(frames.DATA, 0, stream, part) for part in parts)
    return first + frames.frame(frames.DATA, flags, stream, last)


class MemoryClient(asyncio.Transport):
    def __init__(self, protocol: asyncio.Protocol) -> None:
        super().__init__()
        self.protocol, self.received = protocol, bytearray()
        self.is_closed, self.is_paused = False, False
        protocol.connection_made(self)

    async def send(self, sent: bytes) -> None:
        """Deliver the bytes, and run the loop until the handlers have reacted."""
        if not self.is_closed:
            self.protocol.data_received(sent)
        for _ in range(10):
            await asyncio.sleep(0)

    def frames(self, kind: int) -> list[tuple[int, bytes]]:
        """Return stream and payload of the received frames. Raises Violation for invalid ones."""
        found, offset, buffer = [], 0, bytes(self.received)
        while offset < len(buffer):
            size, its_kind, _, stream = frames.head(buffer, offset)
            offset += frames.HEAD_BYTES + size
            if its_kind == kind:
                found.append((stream, buffer[offset - size : offset]))
        assert offset == len(buffer)
        return found

    def write(self, data: bytes | bytearray | memoryview) -> None:
        self.received += data

    def is_closing(self) -> bool:
        return self.is_closed

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.protocol.connection_lost, None)

    abort = close

    def pause_reading(self) -> None:
        self.is_paused = True

    def resume_reading(self) -> None:
        self.is_paused = False
