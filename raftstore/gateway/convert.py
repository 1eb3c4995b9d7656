"""Converts between etcd's messages and the store's types. The callers fill in response headers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from raftstore.errors import InvalidRequest, InvalidSortOption, KeyNotFound, TooManyOperations
from raftstore.gateway import protocol_pb2 as pb
from raftstore.types import (
    Compare,
    Delete,
    DeleteResult,
    Event,
    KeyValue,
    Op,
    Put,
    PutResult,
    Range,
    RangeResult,
    Result,
    Txn,
    TxnResult,
)

MAX_TXN_OPERATIONS = 128
"""The default of etcd's `--max-txn-ops`. A nested transaction shares its parent's limit."""
SORT_ORDERS = ("", "ascend", "descend")
SORT_TARGETS = ("key", "version", "create", "mod", "value")
COMPARE_RESULTS = ("=", ">", "<", "!=")
COMPARE_TARGETS = {
    pb.Compare.VERSION: ("version", "version"),
    pb.Compare.CREATE: ("create", "create_revision"),
    pb.Compare.MOD: ("mod", "mod_revision"),
    pb.Compare.VALUE: ("value", "value"),
    pb.Compare.LEASE: ("lease", "lease"),
}


# ---- requests


def range_of(request: Any) -> Range:
    """Convert a RangeRequest. Raises InvalidSortOption."""
    order, target = request.sort_order, request.sort_target
    if not (0 <= order < len(SORT_ORDERS) and 0 <= target < len(SORT_TARGETS)):
        raise InvalidSortOption("unknown sort order or sort target")
    return Range(
        request.key,
        request.range_end,
        max(0, request.revision),
        max(0, request.limit),
        request.keys_only,
        request.count_only,
        SORT_TARGETS[target],  # type: ignore[arg-type]
        SORT_ORDERS[order],  # type: ignore[arg-type]
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    )


def put_of(request: Any) -> Put:
    return Put(
        request.key,
        request.value,
        request.lease,
        request.prev_kv,
        request.ignore_value,
        request.ignore_lease,
    )


def delete_of(request: Any) -> Delete:
    return Delete(request.key, request.range_end, request.prev_kv)


def txn_of(request: Any, limit: int = MAX_TXN_OPERATIONS) -> Txn:
    """Convert a TxnRequest. Raises TooManyOperations or InvalidRequest."""
    limit -= max(map(len, (request.compare, request.success, request.failure)))
    if limit < 0:
        raise TooManyOperations(f"more than {MAX_TXN_OPERATIONS} operations")
    return Txn(
        [*map(_compare_of, request.compare)],
        [_op_of(op, limit) for op in request.success],
        [_op_of(op, limit) for op in request.failure],
    )


def _op_of(request: Any, limit: int) -> Op:
    match request.WhichOneof("request"):
        case "request_range":
            # Only outside a transaction does etcd read a negative revision as the newest.
            nested = request.request_range
            return range_of(nested)._replace(revision=nested.revision)
        case "request_put":
            return put_of(request.request_put)
        case "request_delete_range":
            return delete_of(request.request_delete_range)
        case "request_txn":
            return txn_of(request.request_txn, limit)
    raise KeyNotFound("an operation of the transaction is empty")


def _compare_of(request: Any) -> Compare:
    if request.target not in COMPARE_TARGETS or not 0 <= request.result < len(COMPARE_RESULTS):
        raise InvalidRequest("unknown comparison")
    target, field = COMPARE_TARGETS[request.target]
    op: Any = COMPARE_RESULTS[request.result]
    return Compare(request.key, target, op, getattr(request, field), request.range_end)  # type: ignore[arg-type]


# ---- answers


def key_value(kv: KeyValue) -> pb.KeyValue:
    return pb.KeyValue(
        key=kv.key,
        value=kv.value,
        create_revision=kv.create_revision,
        mod_revision=kv.mod_revision,
        version=kv.version,
        lease=kv.lease,
    )


def add_key_value(kvs: Any, fields: Sequence[Any]) -> None:
    """Append a record to a repeated field, in place because that avoids a copy."""
    kv = kvs.add()
    kv.key, kv.value, kv.create_revision, kv.mod_revision, kv.version, kv.lease = fields


def range_response(result: RangeResult) -> pb.RangeResponse:
    response = pb.RangeResponse(more=result.more, count=result.count)
    kvs = response.kvs
    for record in result.kvs:
        add_key_value(kvs, record)
    return response


def put_response(result: PutResult) -> pb.PutResponse:
    return pb.PutResponse(prev_kv=key_value(result.prev_kv)) if result.prev_kv else pb.PutResponse()


def delete_response(result: DeleteResult) -> pb.DeleteRangeResponse:
    return pb.DeleteRangeResponse(deleted=result.deleted, prev_kvs=map(key_value, result.prev_kvs))


def txn_response(result: TxnResult) -> pb.TxnResponse:
    return pb.TxnResponse(succeeded=result.succeeded, responses=map(_response_op, result.responses))


def _response_op(result: Result) -> pb.ResponseOp:
    for kind, name, convert in _RESPONSES:
        if isinstance(result, kind):
            response = convert(result)
            response.header.SetInParent()
            if kind is not TxnResult:  # etcd leaves a nested transaction's header empty.
                response.header.revision = result.revision
            return pb.ResponseOp(**{name: response})
    raise TypeError(f"no response type for {result!r}")


_RESPONSES: tuple[tuple[type, str, Any], ...] = (
    (RangeResult, "response_range", range_response),
    (PutResult, "response_put", put_response),
    (DeleteResult, "response_delete_range", delete_response),
    (TxnResult, "response_txn", txn_response),
)


def event(happened: Event) -> pb.Event:
    return pb.Event(
        type=pb.Event.DELETE if happened.type == "delete" else pb.Event.PUT,
        kv=key_value(happened.kv),
        prev_kv=key_value(happened.prev_kv) if happened.prev_kv else None,
    )
