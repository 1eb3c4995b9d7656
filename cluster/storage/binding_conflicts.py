"""Rejects a binding if the scheduler has not seen another scheduler's binding to that node.

One key per node names the last scheduler that bound a pod to it, and has that binding's revision. A
binding states its scheduler and the revision up to which it has seen all pods. A binding without
these, such as kube-scheduler's, is never rejected, but it is recorded for the others.
"""

from __future__ import annotations

from dataclasses import dataclass

from cluster.machinery import keys, resources, status
from cluster.storage.quotas import Charge
from raftstore.types import Compare, Put, Store

PREFIX = keys.ROOT + "binders/"
NODES = resources.find("v1/nodes")


@dataclass(frozen=True, slots=True)
class Writer:
    """A scheduler's identity ("" if unknown), and the revision up to which it has seen pods."""

    identity: str = ""
    seen: int = 0


@dataclass(frozen=True, slots=True)
class Last:
    """The last binding to a node: its revision and the content of the key."""

    revision: int = 0
    holder: str = ""
    strangers: int = 0
    """The revision of the last binding by any scheduler other than the holder."""

    @property
    def value(self) -> bytes:
        return f"{self.strangers} {self.holder}".encode()

    @classmethod
    def of(cls, value: bytes, revision: int) -> Last:
        strangers, _, holder = value.decode().partition(" ")
        return cls(revision, holder, int(strangers))


class BindingConflicts:
    """Caches its own writes. Other servers rarely write, and if they did, the transaction fails."""

    limit = 50_000

    def __init__(self, store: Store) -> None:
        self._store = store
        self._last: dict[str, Last] = {}

    async def charge(self, node: str, writer: Writer, *, fresh: bool) -> Charge:
        """Return the operations for a binding. Raises 409 if the scheduler's view is stale.

        `fresh` bypasses the cache, after a failed transaction.
        """
        key = (PREFIX + node).encode()
        known = None if fresh else self._last.get(node)
        last = known or await self._read(key)
        strangers = last.strangers if last.holder == writer.identity else last.revision
        if writer.identity and strangers > writer.seen:
            text = f"node {node} was given pods that the scheduler has not seen"
            raise status.conflict(NODES, node, text)
        new = Last(holder=writer.identity, strangers=strangers)
        return Charge(_unchanged(key, last, writer), [Put(key, new.value)])

    async def _read(self, key: bytes) -> Last:
        found = (await self._store.range(key)).kvs
        return Last.of(found[0].value, found[0].mod_revision) if found else Last()

    def note(self, node: str, charge: Charge, revision: int) -> None:
        """Record that a binding with this charge was stored."""
        if len(self._last) >= self.limit:
            self._last.clear()
        (put,) = charge.ops
        assert isinstance(put, Put)
        self._last[node] = Last.of(put.value, revision)


def _unchanged(key: bytes, last: Last, writer: Writer) -> list[Compare]:
    """Return the conditions that must still hold when the binding is stored.

    Concurrent bindings of one scheduler do not conflict, because each accounts for the earlier
    ones. Another scheduler's binding in between changes the value permanently.
    """
    if not writer.identity:
        return []
    if last.revision and last.holder == writer.identity:
        return [Compare(key, "value", "=", last.value)]
    return [Compare(key, "mod", "=", last.revision)]
