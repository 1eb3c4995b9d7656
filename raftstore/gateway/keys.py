"""etcd's KV service."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from raftstore.gateway import convert
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.calls import Calls
from raftstore.gateway.core import Asker, Core
from raftstore.wire import Kind


class Keys:
    name = "etcdserverpb.KV"

    def __init__(self, core: Core, calls: Calls) -> None:
        self._core, self._calls = core, calls

    def methods(self) -> Mapping[str, Any]:
        unary = self._calls.unary
        return {
            "Range": unary(pb.RangeRequest, self.range),
            "Put": unary(pb.PutRequest, self.put),
            "DeleteRange": unary(pb.DeleteRangeRequest, self.delete),
            "Txn": unary(pb.TxnRequest, self.txn),
            "Compact": unary(pb.CompactionRequest, self.compact),
        }

    async def range(self, request: Any, asker: Asker) -> Any:
        op = convert.range_of(request)
        return await self._core.respond(asker, op, convert.range_response, request.serializable)

    async def put(self, request: Any, asker: Asker) -> Any:
        return await self._core.respond(asker, convert.put_of(request), convert.put_response)

    async def delete(self, request: Any, asker: Asker) -> Any:
        return await self._core.respond(asker, convert.delete_of(request), convert.delete_response)

    async def txn(self, request: Any, asker: Asker) -> Any:
        return await self._core.respond(asker, convert.txn_of(request), convert.txn_response)

    async def compact(self, request: Any, asker: Asker) -> Any:
        """Compact the store. Compaction is always immediate, so `physical` has no effect."""
        revision = await self._core.command(asker, Kind.COMPACT, request.revision)
        return pb.HeaderOnly(header=self._core.header(revision))
