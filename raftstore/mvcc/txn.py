"""Transactions evaluate their comparisons and then execute one branch, in a single revision.

`plan` raises every possible error before anything is changed, so a transaction is atomic and has
the same effect on every member.
"""

from __future__ import annotations

import operator
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Sequence
from typing import Any, NamedTuple

from raftstore.errors import (
    DuplicateKey,
    EmptyKey,
    InvalidRequest,
    InvalidSortOption,
    KeyNotFound,
    LeaseNotFound,
    LeaseProvided,
    TooManyOperations,
    ValueProvided,
)
from raftstore.mvcc.selection import SORT_KEYS, SORT_ORDERS
from raftstore.mvcc.store import MvccStore
from raftstore.types import (
    ALL_FROM,
    Compare,
    Delete,
    DeleteResult,
    Event,
    EventType,
    KeyValue,
    Op,
    Put,
    PutResult,
    Range,
    Result,
    Txn,
    TxnResult,
    from_fields,
)

MAX_OPERATIONS = 10_000
MAX_DEPTH = 64

_RECORD = operator.attrgetter("kv")
_OPERATORS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    ">": operator.gt,
}
_TARGETS: dict[str, Callable[[KeyValue], bytes | int]] = {
    "version": operator.attrgetter("version"),
    "create": operator.attrgetter("create_revision"),
    "mod": operator.attrgetter("mod_revision"),
    "lease": operator.attrgetter("lease"),
    "value": operator.attrgetter("value"),
}


class Plan(NamedTuple):
    """A transaction whose comparisons have been evaluated. Nested transactions are plans too."""

    succeeded: bool
    operations: Sequence[Range | Put | Delete | Plan]


def is_read_only(txn: Txn) -> bool:
    """Return whether no branch writes, in which case the transaction needs no replication."""
    return all(
        isinstance(op, Range) or (isinstance(op, Txn) and is_read_only(op))
        for op in (*txn.success, *txn.failure)
    )


def check(txn: Txn) -> None:
    """Raise InvalidRequest if the transaction is malformed, regardless of the store's content."""
    match txn:
        case (compares, [Put() | Delete() as write], [Range() as read]) if (
            len(compares) + 2 <= MAX_OPERATIONS
        ):
            # Nearly every write of an API server has this form, which cannot change a key twice.
            for compare in compares:
                _check_compare(compare)
            check_one(write)
            check_one(read)
            return
    if _size(txn, MAX_DEPTH) > MAX_OPERATIONS:
        raise TooManyOperations(f"more than {MAX_OPERATIONS} operations in a transaction")
    _check_nested(txn)


def _size(txn: Txn, depth: int) -> int:
    if depth == 0:
        raise InvalidRequest(f"transactions nested deeper than {MAX_DEPTH}")
    size = len(txn.compare) + len(txn.success) + len(txn.failure)
    for op in (*txn.success, *txn.failure):
        if isinstance(op, Txn):
            size += _size(op, depth - 1)
    return size


def check_one(op: Range | Put | Delete) -> None:
    """Raise InvalidRequest if a single operation has contradictory options."""
    if not op.key:
        raise EmptyKey("key must not be empty")
    if isinstance(op, Put):
        if op.ignore_value and op.value:
            raise ValueProvided("a value is given and ignore_value is set")
        if op.ignore_lease and op.lease:
            raise LeaseProvided("a lease is given and ignore_lease is set")
    elif isinstance(op, Range) and (
        op.sort_target not in SORT_KEYS or op.sort_order not in SORT_ORDERS
    ):
        raise InvalidSortOption(f"cannot sort by {op.sort_target!r} {op.sort_order!r}")


def _check_compare(compare: Compare) -> None:
    if not compare.key:
        raise EmptyKey("key must not be empty")
    if compare.op not in _OPERATORS or compare.target not in _TARGETS:
        raise InvalidRequest(f"unknown comparison: {compare.target!r} {compare.op!r}")
    if isinstance(compare.value, bytes) != (compare.target == "value"):
        raise InvalidRequest(f"{compare.target} is compared with a value of the wrong type")


Writes = tuple[set[bytes], list[Delete]]
"""The keys that are put, and the delete operations."""


def _check_nested(txn: Txn) -> Writes:
    """Validate both branches of a transaction, and return their combined writes.

    The two branches may write the same key, because only one of them runs.
    """
    for compare in txn.compare:
        _check_compare(compare)
    puts, deletes = _check_branch(txn.success)
    more_puts, more_deletes = _check_branch(txn.failure)
    return puts | more_puts, deletes + more_deletes


def _check_branch(branch: Sequence[Op]) -> Writes:
    """Check that a branch changes each key at most once, and return its writes."""
    owners: dict[bytes, int] = {}
    deletes: list[tuple[int, Delete]] = []
    for number, op in enumerate(branch):
        puts: Collection[bytes] = ()
        if isinstance(op, Txn):
            puts, more = _check_nested(op)
            deletes += [(number, delete) for delete in more]
        else:
            check_one(op)
            if isinstance(op, Put):
                puts = (op.key,)
            elif isinstance(op, Delete):
                deletes.append((number, op))
        for key in puts:
            if key in owners:
                raise DuplicateKey("duplicate key in transaction")
            owners[key] = number
    if owners and deletes:
        _check_apart(owners, deletes)
    return set(owners), [delete for _, delete in deletes]


def _check_apart(owners: dict[bytes, int], deletes: Sequence[tuple[int, Delete]]) -> None:
    """Check in O(n log n) that no operation deletes a key that another operation puts."""
    keys = sorted(owners)
    # For each key, the index of the next key that another operation puts.
    others = [len(keys)] * len(keys)
    for at in range(len(keys) - 2, -1, -1):
        same = owners[keys[at]] == owners[keys[at + 1]]
        others[at] = others[at + 1] if same else at + 1
    for number, delete in deletes:
        first, end = _span(keys, delete)
        if first < end and (owners[keys[first]] != number or others[first] < end):
            raise DuplicateKey("duplicate key in transaction")


def _span(keys: Sequence[bytes], delete: Delete) -> tuple[int, int]:
    """Return the index range of the sorted keys that a delete covers."""
    if not delete.range_end:
        return bisect_left(keys, delete.key), bisect_right(keys, delete.key)
    last = len(keys) if delete.range_end == ALL_FROM else bisect_left(keys, delete.range_end)
    return bisect_left(keys, delete.key), last


def plan(store: MvccStore, txn: Txn, leases: Collection[int]) -> Plan:
    """Evaluate all comparisons against the current state, and return the operations to execute.

    Any error that executing those operations would cause is raised here.
    """
    succeeded = all(_holds(store, compare) for compare in txn.compare)
    operations: list[Range | Put | Delete | Plan] = []
    for op in txn.success if succeeded else txn.failure:
        if isinstance(op, Txn):
            operations.append(plan(store, op, leases))
            continue
        if isinstance(op, Range):
            store.check_readable(op.revision)
        elif isinstance(op, Put):
            _check_put(store, op, leases)
        operations.append(op)
    return Plan(succeeded, operations)


def _check_put(store: MvccStore, put: Put, leases: Collection[int]) -> None:
    if put.lease and put.lease not in leases:
        raise LeaseNotFound(f"lease {put.lease} does not exist")
    if (put.ignore_value or put.ignore_lease) and store.keys.get(put.key) is None:
        raise KeyNotFound("cannot keep the value or lease: the key does not exist")


_MISSING = KeyValue(b"", b"", 0, 0, 0)


def _holds(store: MvccStore, compare: Compare) -> bool:
    found = store.keys.current(compare.key, compare.range_end)
    if not found:
        if compare.target == "value":
            return False
        found = [_MISSING]
    holds, target = _OPERATORS[compare.op], _TARGETS[compare.target]
    if len(found) == 1:
        return holds(target(found[0]), compare.value)
    return all([holds(target(kv), compare.value) for kv in found])


class Transaction:
    """Executes one plan, and collects its `events` in the order of their sub-revisions."""

    def __init__(self, store: MvccStore) -> None:
        self._store = store
        self._revision = store.revision + 1
        self.events: list[Event] = []

    def run(self, plan: Plan) -> TxnResult:
        result = self._run(plan)
        self._commit()
        return result

    def run_one(self, op: Put | Delete, leases: Collection[int]) -> PutResult | DeleteResult:
        """Execute a single write without building a plan.

        Raises InvalidRequest, LeaseNotFound or KeyNotFound.
        """
        check_one(op)
        result: PutResult | DeleteResult
        if isinstance(op, Put):
            _check_put(self._store, op, leases)
            result = self._put(op)
        else:
            result = self._delete(op)
        self._commit()
        return result

    def _commit(self) -> None:
        if self.events:
            self._store.commit(tuple(map(_RECORD, self.events)))

    def _run(self, plan: Plan) -> TxnResult:
        responses = [self._execute(op) for op in plan.operations]
        return TxnResult(self._so_far, plan.succeeded, responses)

    @property
    def _so_far(self) -> int:
        """Return the revision to report, which is the new revision once the transaction has
        written.
        """
        return self._revision if self.events else self._store.revision

    def _execute(self, op: Range | Put | Delete | Plan) -> Result:
        if isinstance(op, Put):
            return self._put(op)
        if isinstance(op, Delete):
            return self._delete(op)
        if isinstance(op, Range):
            found = self._store.range(op, committed=bool(self.events))
            return found._replace(revision=self._so_far)
        return self._run(op)

    def _put(self, op: Put) -> PutResult:
        key, value, lease, prev_kv, ignore_value, ignore_lease = op
        previous = self._store.keys.get(key)
        created, version = self._revision, 0
        if previous:
            # All versions share one copy of the key.
            key, old_value, created, _, version, old_lease = previous
            value = old_value if ignore_value else value
            lease = old_lease if ignore_lease else lease
        record = from_fields(KeyValue, (key, value, created, self._revision, version + 1, lease))
        self._record("put", record, previous)
        return from_fields(PutResult, (self._revision, previous if prev_kv else None))

    def _delete(self, op: Delete) -> DeleteResult:
        found = self._store.keys.current(op.key, op.range_end)
        for kv in found:
            self._record("delete", KeyValue(kv.key, b"", 0, self._revision, 0), kv)
        return DeleteResult(self._so_far, len(found), found if op.prev_kv else ())

    def _record(self, kind: EventType, record: KeyValue, previous: KeyValue | None) -> None:
        self._store.add(record, previous)
        self.events.append(from_fields(Event, (kind, record, previous)))
