"""Validates requests before they are replicated or served."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from raftstore import wire
from raftstore.errors import InvalidRequest
from raftstore.mvcc import txn
from raftstore.mvcc.auth import Auth
from raftstore.types import Op, Txn
from raftstore.wire import Kind

_GROWING = (Kind.PUT, Kind.TXN, Kind.LEASE_GRANT)


def grows(operation: Sequence[Any]) -> bool:
    """Return whether an operation adds data to the store, so that the quota applies."""
    kind = operation[0]
    if kind == Kind.AS_USER:
        return grows(operation[3])
    if kind == Kind.TXN:
        return any(op[0] in _GROWING and grows(op) for op in (*operation[2], *operation[3]))
    return kind in _GROWING


def check(operation: Sequence[Any]) -> None:
    """Validate a write before replication.

    Raises InvalidRequest if every member would reject it.
    """
    request = check_form(operation)
    if isinstance(request, Txn):
        txn.check(request)
    elif request is not None:
        txn.check_one(request)


def check_form(operation: Sequence[Any]) -> Op | None:
    """Check a write's kind and field types, and return it decoded if it operates on keys.

    Raises InvalidRequest. Never make this check stricter: every release has logged the operations
    that pass it, and a member stops at a logged operation that does not.
    """
    kind = operation[0] if operation else None
    if kind == Kind.AS_USER:
        return check_form(_inner(operation))
    if kind in (Kind.PUT, Kind.DELETE, Kind.TXN):
        return wire.decode_op(operation)
    if kind == Kind.AUTH:
        Auth().check_form(operation[1] if len(operation) > 1 else "", operation[2:])
    elif kind in _FIELDS:
        _check_fields(operation)
    else:
        raise InvalidRequest(f"unknown operation {kind}")
    return None


def check_question(operation: Sequence[Any]) -> None:
    """Raise InvalidRequest unless the operation is a valid argument of `Machine.query`."""
    kind = operation[0] if operation else None
    if kind == Kind.AS_USER:
        check_question(_inner(operation))
    elif kind in (Kind.RANGE, Kind.TXN):
        request = wire.decode_op(operation)
        if isinstance(request, Txn) and not txn.is_read_only(request):
            raise InvalidRequest("not a read")
    elif kind in _QUESTION_FIELDS:
        _check_fields(operation)
    else:
        raise InvalidRequest("not a read")


def _inner(operation: Sequence[Any]) -> Sequence[Any]:
    inner = _check_fields(operation)[3]
    if not inner or inner[0] == Kind.AS_USER:
        raise InvalidRequest("malformed request: AS_USER must wrap another operation")
    found: Sequence[Any] = inner
    return found


def _check_fields(operation: Sequence[Any]) -> Sequence[Any]:
    kinds = _ALL_FIELDS[operation[0]]
    fields = operation[1:]
    if len(fields) != len(kinds) or not all(map(isinstance, fields, kinds)):
        raise InvalidRequest("malformed operation")
    return operation


_FIELDS: dict[int, tuple[type, ...]] = {
    Kind.COMPACT: (int,),
    Kind.LEASE_GRANT: (int, int),
    Kind.LEASE_REVOKE: (int,),
    Kind.SESSION_OPEN: (),
    Kind.SESSION_CLOSE: (),
    Kind.ALARM: (str, int, str),
    Kind.AS_USER: (str, int, list),
}
_QUESTION_FIELDS: dict[int, tuple[type, ...]] = {
    Kind.LEASES: (),
    Kind.ALARMS: (),
    Kind.AUTH_STATE: (str, str),
}
_ALL_FIELDS = _FIELDS | _QUESTION_FIELDS
