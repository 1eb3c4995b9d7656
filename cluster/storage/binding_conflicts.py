"""Rejects a binding if the scheduler has not seen another scheduler's binding to the same node.

The store has one key per node, which records the last scheduler that bound a pod to the node and
the revision of that binding. A binding request identifies its scheduler and the revision up to
which the scheduler has seen all pods. A binding without this information, such as one from
kube-scheduler, is recorded but never rejected.

After an unknown outcome, a scheduler changes its identity, so that its late request counts as
another scheduler's.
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
    """The most recent binding to a node, as recorded in the node's key in the store."""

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
    """Detects conflicts between schedulers that bind pods to the same node.

    The last binding to each node is cached. Writes by other API servers are rare, and make the
    transaction fail if the cache is stale.
    """

    limit = 50_000

    def __init__(self, store: Store) -> None:
        self._store = store
        self._last: dict[str, Last] = {}

    async def charge(self, node: str, writer: Writer, *, fresh: bool) -> Charge:
        """Return the comparisons and operations to add to a binding's transaction.

        Raises 409 if the scheduler's view of the node is stale. Set `fresh` to bypass the cache
        after a failed transaction.
        """
        key = (PREFIX + node).encode()
        known = None if fresh else self._last.get(node)
        last = known or await self._read(key)
        strangers = last.strangers if last.holder == writer.identity else last.revision
        if writer.identity and strangers > writer.seen:
            text = f"node {node} has bound pods that the scheduler has not seen"
            raise status.conflict(NODES, node, text)
        new = Last(holder=writer.identity, strangers=strangers)
        return Charge(_unchanged(key, last, writer), [Put(key, new.value)])

    async def _read(self, key: bytes) -> Last:
        found = (await self._store.range(key)).kvs
        return Last.of(found[0].value, found[0].mod_revision) if found else Last()

    def note(self, node: str, charge: Charge, revision: int) -> None:
        """Update the cache after a binding to `node` has been committed."""
        if len(self._last) >= self.limit:
            self._last.clear()
        (put,) = charge.ops
        assert isinstance(put, Put)
        self._last[node] = Last.of(put.value, revision)


def _unchanged(key: bytes, last: Last, writer: Writer) -> list[Compare]:
    """Return the comparisons that must still hold when the binding is committed.

    Concurrent bindings from one scheduler do not conflict, because the scheduler accounts for its
    own earlier bindings. A binding from another scheduler changes the key's value permanently, so
    the comparison fails.
    """
    if not writer.identity:
        return []
    if last.revision and last.holder == writer.identity:
        return [Compare(key, "value", "=", last.value)]
    return [Compare(key, "mod", "=", last.revision)]
