"""Reads a container's log across restarts of the API server."""

from __future__ import annotations

import asyncio
import contextlib
import zlib
from collections.abc import AsyncIterator, Iterator

from cluster.client import Client, UnknownOutcome, Unreachable
from cluster.handle import diagnostics, pod_specs
from cluster.handle.session import RETRY_S, until_reachable
from cluster.machinery.status import ApiError

Target = tuple[str, str, str]
"""A pod's name, its namespace and the container."""
_RECONNECTS_MAX = 100
_CANNOT_RESUME = (
    "the connection was lost, and the log cannot be resumed with `tail`, or after a rotation or "
    "a restart of the container: call logs() or follow_logs() again"
)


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

    def __init__(self, target: Target, container_id: str, tail: int | None) -> None:
        self._target = target
        self._container_id = container_id
        self._tail = tail
        self._connection = contextlib.AsyncExitStack()
        self._chunks: AsyncIterator[bytes] | None = None
        self._was_opened = False
        self._size_bytes = 0
        self._checksum = 0

    async def read(self, client: Client) -> bytes:
        """Return the next part of the log, or b"" at its end. Raises ApiError or ClientError."""
        chunk = await self._read_new(client)
        self._size_bytes += len(chunk)
        self._checksum = zlib.crc32(chunk, self._checksum)
        return chunk

    async def _read_new(self, client: Client) -> bytes:
        for _ in range(_RECONNECTS_MAX):
            # Each outage has its own time limit, however long the log has been quiet.
            if self._chunks is None:
                rest = await until_reachable(lambda: self._open(client))
                if rest is None:
                    raise UnknownOutcome(_CANNOT_RESUME)
                if rest:
                    return rest
            with contextlib.suppress(UnknownOutcome):
                return await self._next_chunk()
            await asyncio.sleep(RETRY_S)
        raise UnknownOutcome(f"the log's connection was lost {_RECONNECTS_MAX} times in a row")

    async def _next_chunk(self) -> bytes:
        # A failed or cancelled read closes the iterator, which would then look like the log's end.
        chunks, self._chunks = self._chunks, None
        assert chunks is not None
        chunk = await anext(chunks, b"")
        self._chunks = chunks
        return chunk

    async def _open(self, client: Client) -> bytes | None:
        """Skip the known part, and return the rest of its last chunk, or None if it has changed."""
        await self.aclose()
        with _repeatable():
            if self._was_opened and not await self._can_resume(client):
                return None
            log = diagnostics.open_log(client, *self._target, tail=self._tail, follow=True)
            self._chunks = (await self._connection.enter_async_context(log)).chunks()
            self._was_opened = True
            left_bytes = self._size_bytes
            checksum = 0
            rest = b""
            while left_bytes and (chunk := await self._next_chunk()):
                known, rest = chunk[:left_bytes], chunk[left_bytes:]
                checksum = zlib.crc32(known, checksum)
                left_bytes -= len(known)
        return rest if not left_bytes and checksum == self._checksum else None

    async def _can_resume(self, client: Client) -> bool:
        if self._tail is not None:
            return False  # The last lines may be other lines by now.
        name, namespace, container = self._target
        running_id = pod_specs.running_id(await client.get("pods", name, namespace), container)
        return running_id in ("", self._container_id)

    async def aclose(self) -> None:
        self._chunks = None
        await self._connection.aclose()
