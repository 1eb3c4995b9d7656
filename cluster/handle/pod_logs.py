"""Reads a container's log across restarts of the API server."""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import AsyncIterator, Iterator

from cluster.client import Client, UnknownOutcome, Unreachable
from cluster.handle import diagnostics
from cluster.handle.session import until_reachable
from cluster.machinery.status import ApiError

Target = tuple[str, str, str]
"""A pod's name, its namespace and the container."""


@contextlib.contextmanager
def _repeatable() -> Iterator[None]:
    """Raise Unreachable, after which a call is repeated, if the API server stops or is starting."""
    try:
        yield
    except UnknownOutcome as error:
        raise Unreachable(str(error)) from error
    except ApiError as error:
        if not (error.status.get("details") or {}).get("retryAfterSeconds"):
            raise
        raise Unreachable(str(error)) from error


async def read(client: Client, target: Target, *, tail: int | None, previous: bool) -> str:
    with _repeatable():
        return await diagnostics.read_log(client, *target, tail=tail, previous=previous)


class LogFollower:
    """Follows a log. After a lost connection, it reads the log again and skips the known part."""

    def __init__(self, target: Target, tail: int | None) -> None:
        self._target = target
        self._tail = tail
        self._connection = contextlib.AsyncExitStack()
        self._chunks: AsyncIterator[bytes] | None = None
        self._size_bytes = 0
        self._checksum = 0

    async def read(self, client: Client) -> bytes:
        """Return the next part of the log, or b"" at its end. Raises ApiError or ClientError."""
        chunk = None
        if self._chunks is not None:
            with contextlib.suppress(UnknownOutcome):
                chunk = await self._next_chunk()
        if chunk is None:
            chunk = await until_reachable(lambda: self._reopen(client))
        if chunk is None:
            raise UnknownOutcome(
                "the connection was lost, and the log cannot be resumed because it was rotated or "
                "`tail` was given: call logs() or follow_logs() again"
            )
        self._size_bytes += len(chunk)
        self._checksum = zlib.crc32(chunk, self._checksum)
        return chunk

    async def _next_chunk(self) -> bytes:
        # A failed or cancelled read closes the iterator, which would then look like the log's end.
        chunks, self._chunks = self._chunks, None
        assert chunks is not None
        chunk = await anext(chunks, b"")
        self._chunks = chunks
        return chunk

    async def _reopen(self, client: Client) -> bytes | None:
        """Return the first new chunk, or None if the log no longer starts with the known part."""
        await self.aclose()
        if self._size_bytes and self._tail is not None:
            return None  # The last lines are other lines by now.
        with _repeatable():
            log = diagnostics.open_log(client, *self._target, tail=self._tail, follow=True)
            self._chunks = (await self._connection.enter_async_context(log)).chunks()
            left_bytes = self._size_bytes
            checksum = 0
            rest = b""
            while left_bytes and (chunk := await self._next_chunk()):
                known, rest = chunk[:left_bytes], chunk[left_bytes:]
                checksum = zlib.crc32(known, checksum)
                left_bytes -= len(known)
            if left_bytes or checksum != self._checksum:
                return None
            return rest or await self._next_chunk()

    async def aclose(self) -> None:
        self._chunks = None
        await self._connection.aclose()
