"""Encodes a large read result as one protobuf message, without holding all of it in memory.

The result is fetched from the store member in slices. Concatenated protobuf messages are read as
one merged message. gRPC and nested messages need their length first, so each list of keys is
fetched twice: to measure it, and to send it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

from actors import varint
from raftstore.connection import SlicedResult
from raftstore.gateway import convert
from raftstore.gateway import protocol_pb2 as pb
from raftstore.slices import Path
from raftstore.types import RangeResult, TxnResult

_RANGE_TAG, _TXN_TAG, _RESPONSES_TAG = b"\x0a", b"\x22", b"\x1a"
"""The tags of ResponseOp.response_range, ResponseOp.response_txn and TxnResponse.responses."""


class LargeResponse:
    """A large etcd response that is encoded incrementally. The caller must call `close`.

    `sliced` fetches the long lists of keys in parts, and `result` is the decoded result without
    those lists.
    """

    def __init__(self, sliced: SlicedResult, result: Any, header: pb.ResponseHeader) -> None:
        self.sliced, self.result, self.header = sliced, result, header
        self._parts: list[bytes | Path] = []

    async def measure(self) -> int:
        """Return the size of the message in bytes. Raises Unavailable."""
        self._parts, size_bytes = await self._plan(self.result, (), self.header)
        return size_bytes

    async def parts(self) -> AsyncIterator[bytes]:
        """Yield the encoded message in parts. Call `measure` first. Raises Unavailable."""
        for part in self._parts:
            if isinstance(part, bytes):
                yield part
            else:
                async for encoded in self.keys(part):
                    yield encoded

    def close(self) -> None:
        self.sliced.close()

    async def keys(self, path: Path) -> AsyncIterator[bytes]:
        """Yield one list of keys as serialized RangeResponses. Raises Unavailable."""
        async for kvs in self.sliced.slices(path):
            response = pb.RangeResponse()
            encoded = response.kvs
            for fields in kvs:
                convert.add_key_value(encoded, fields)
            yield response.SerializeToString()

    @staticmethod
    def without_slices(result: RangeResult | TxnResult, header: pb.ResponseHeader) -> Any:
        """Build a RangeResponse or TxnResponse, leaving out long key lists and nested responses."""
        response: Any = (
            convert.range_response(result)
            if isinstance(result, RangeResult)
            else pb.TxnResponse(succeeded=result.succeeded)
        )
        response.header.CopyFrom(header)
        return response

    async def _plan(
        self, result: RangeResult | TxnResult, path: Path, header: pb.ResponseHeader
    ) -> tuple[list[bytes | Path], int]:
        parts: list[bytes | Path] = [self.without_slices(result, header).SerializeToString()]
        size_bytes = len(parts[0])
        if isinstance(result, RangeResult):
            if (*path, 1) in self.sliced.paths:
                parts.append((*path, 1))
                async for encoded in self.keys((*path, 1)):
                    size_bytes += len(encoded)
            return parts, size_bytes
        for number, nested in enumerate(result.responses):
            assert isinstance(nested, RangeResult | TxnResult)
            is_range = isinstance(nested, RangeResult)
            header = pb.ResponseHeader(revision=nested.revision if is_range else 0)
            inner, inner_bytes = await self._plan(nested, (*path, 2, number), header)
            prefix = (_RANGE_TAG if is_range else _TXN_TAG) + varint.encode(inner_bytes)
            prefix = _RESPONSES_TAG + varint.encode(len(prefix) + inner_bytes) + prefix
            parts += [prefix, *inner]
            size_bytes += len(prefix) + inner_bytes
        return parts, size_bytes
