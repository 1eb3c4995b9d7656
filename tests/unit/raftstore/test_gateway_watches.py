"""etcd's Watch service, in an order of events that real members produce only under load."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from types import SimpleNamespace
from typing import Any

from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.core import Asker
from raftstore.gateway.watches import Watches
from raftstore.testing import MemoryStore


class WriteAtTheStart(MemoryStore):
    """Applies a write after a watch is registered and before its first batch is sent."""

    async def watch(self, key: bytes, range_end: bytes = b"", **options: Any) -> Any:
        written = await self.put(key, b"early")
        async with aclosing(super().watch(key, start_revision=written.revision)) as batches:
            async for batch in batches:
                yield batch


def test_the_first_event_follows_the_revision_of_the_confirmation() -> None:
    store = WriteAtTheStart()
    core: Any = SimpleNamespace(
        store=store, local=None, watches=0,
        execute=lambda asker, op, serializable: store.execute(op),
        header=lambda revision: pb.ResponseHeader(revision=revision),
    )  # fmt: skip

    async def requests() -> AsyncIterator[Any]:
        yield pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"key"))

    async def first_two() -> tuple[Any, Any]:
        stream: Any = Watches(core, core).watch(requests(), Asker())
        async with aclosing(stream):
            return await anext(stream), await anext(stream)

    created, changed = asyncio.run(first_two())
    assert created.created
    assert changed.events[0].kv.mod_revision == created.header.revision + 1
