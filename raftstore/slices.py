"""Sends large read results in slices, so that one response never blocks Raft or other clients.

The member first responds with the result minus its long key lists. The client then requests the
lists one slice at a time, so the client sets the pace. Cancelling the request frees the result. A
result only references the store's immutable records, so keeping it costs 8 bytes per key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Generator, Sequence
from types import GeneratorType
from typing import Any

from raftstore import wire
from raftstore.errors import InvalidRequest, StoreError, Unavailable
from raftstore.mvcc.history import record_size_bytes
from raftstore.types import KeyValue, RangeResult, TxnResult

SLICE_BYTES = 1 << 20
MAX_KEPT_KEYS = 32 << 20
"""The limit for all unfinished reads of one connection: 256 MB of references."""

Path = tuple[int, ...]
"""The position of a list of keys in a result: an index for each level of nesting."""


class SlicedReads:
    """The unfinished reads of one connection. `respond(request_id, packed)` sends a response."""

    def __init__(self, respond: Callable[[int, bytes], None]) -> None:
        self._respond = respond
        self.is_supported = False
        """Whether the client has said that it understands sliced results."""
        self._scans: dict[int, Generator[None, None, Any]] = {}
        self._kept: dict[int, list[Sequence[KeyValue]]] = {}
        self._kept_keys = 0
        self._is_scheduled = False

    def run(self, request_id: int, query: Callable[[], Any]) -> None:
        """Run `query` and send its result.

        If `query` returns a generator, advance it by one step per event loop iteration.
        """
        try:
            result = query()
            if isinstance(result, GeneratorType):
                self._scans[request_id] = result
                self._schedule()
            else:
                self._respond(request_id, self._pack(request_id, result))
        except StoreError as error:
            self._respond(request_id, wire.failure(error))

    def _schedule(self) -> None:
        if self._scans and not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_soon(self._step)

    def _step(self) -> None:
        """Advance the oldest pending range read by one step, and send its result if it is
        complete.

        Only one read is advanced at a time, so that the waiting reads use no memory.
        """
        self._is_scheduled = False
        if not self._scans:
            return
        request_id, scan = next(iter(self._scans.items()))
        self._schedule()
        try:
            next(scan)
        except StopIteration as done:
            del self._scans[request_id]
            result = done.value
            self.run(request_id, lambda: result)
        except StoreError as error:
            del self._scans[request_id]
            self._respond(request_id, wire.failure(error))

    def _pack(self, request_id: int, result: Any) -> bytes:
        if not self.is_supported:
            return wire.success(result)
        lists: dict[Path, Sequence[KeyValue]] = {}
        head, _ = _detach(result, (), SLICE_BYTES, lists)
        if not lists:
            return wire.success(result)
        keys = sum(map(len, lists.values()))
        if self._kept_keys + keys > MAX_KEPT_KEYS:
            raise Unavailable("too many large reads are in progress; retry, or read with a limit")
        self._kept[request_id] = [*lists.values()]
        self._kept_keys += keys
        return wire.pack((wire.SLICED, (head, [*lists])))

    def slice(self, request_id: int, number: int, offset: int) -> bytes:
        """Encode the next part of a large read result: the keys of list `number`, from `offset`
        on.

        The response also has a flag that is true if more keys follow.
        """
        try:
            kvs = self._kept[request_id][number]
        except LookupError:
            return wire.failure(InvalidRequest(f"read {request_id} has no list {number}"))
        end, size_bytes = max(0, offset), 0
        while end < len(kvs) and size_bytes < SLICE_BYTES:
            size_bytes += record_size_bytes(kvs[end])
            end += 1
        return wire.success((kvs[max(0, offset) : end], end < len(kvs)))

    def cancel(self, request_id: int) -> None:
        self._kept_keys -= sum(map(len, self._kept.pop(request_id, ())))
        if self._scans.pop(request_id, None) is not None:
            self._respond(request_id, wire.failure(Unavailable("the read was cancelled")))

    def close(self) -> None:
        self._scans.clear()
        self._kept.clear()


def _detach(
    result: Any, path: Path, room_bytes: int, lists: dict[Path, Sequence[KeyValue]]
) -> tuple[Any, int]:
    """Move the key lists that exceed `room_bytes` out of `result` and into `lists`.

    Returns the remaining result and the number of bytes still available.
    """
    if isinstance(result, RangeResult):
        left_bytes = room_bytes
        for kv in result.kvs:
            left_bytes -= record_size_bytes(kv)
            if left_bytes < 0:
                lists[(*path, 1)] = result.kvs
                return result._replace(kvs=[]), room_bytes
        return result, left_bytes
    if isinstance(result, TxnResult):
        responses = []
        for number, response in enumerate(result.responses):
            response, room_bytes = _detach(response, (*path, 2, number), room_bytes, lists)
            responses.append(response)
        return TxnResult(result.revision, result.succeeded, responses), room_bytes
    return result, room_bytes
