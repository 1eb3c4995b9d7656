"""Passes small writes and reads of one key straight to a leader in the gateway's own process.

A task and a round trip through the member's socket cost more than such a call itself. Whatever
certainly had no effect and did not succeed starts again in `keys`, which reports errors and follows
the leader. A write with an unknown outcome is resent with its sequence number.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, NamedTuple

from google.protobuf.message import DecodeError

from actors.tasks import Tasks
from raftstore import wire
from raftstore.client import ReservedWrite
from raftstore.errors import NotLeader, SessionExpired, StoreError, UnknownOutcome
from raftstore.gateway import convert
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.calls import Calls, EtcdMethod
from raftstore.gateway.core import Asker, Core
from raftstore.gateway.status import status_of
from raftstore.grpc_server.call import Call
from raftstore.grpc_server.server import INTERNAL_ERROR, Server
from raftstore.grpc_server.status import CallFailed, StatusCode
from raftstore.member import IN_PROCESS, Member
from raftstore.mvcc import txn
from raftstore.types import Op, Txn

MAX_PENDING = 1024
MAX_VALUE_BYTES = 16 << 10
"""Reads of larger values need the backpressure of the member's connection."""
TIMEOUT_S = 2.0
"""A call that the member has not completed in this time continues through the store's client."""
_SERVICE = "/etcdserverpb.KV/"
_OK = StatusCode.OK


class _WriteMethod(NamedTuple):
    counters: EtcdMethod
    request_type: Any
    decode: Callable[[Any], Op]
    encode: Callable[[Any], Any]


_WRITES: dict[str, tuple[Any, Callable[[Any], Op], Callable[[Any], Any]]] = {
    "Put": (pb.PutRequest, convert.put_of, convert.put_response),
    "DeleteRange": (pb.DeleteRangeRequest, convert.delete_of, convert.delete_response),
    "Txn": (pb.TxnRequest, convert.txn_of, convert.txn_response),
}


class DirectCalls:
    """The shortcuts of a server's KV service. The owner must call `expire` periodically."""

    def __init__(
        self, core: Core, server: Server, methods: Mapping[str, EtcdMethod], tasks: Tasks
    ) -> None:
        self._core, self._server, self._tasks = core, server, tasks
        self._calls, self._now = Calls(core), core.seams.clock.now
        self._pending: dict[Call, tuple[float, Callable[[Any], None]]] = {}
        """The start time and the callback of each call that waits for the member."""
        self._range = methods[f"{_SERVICE}Range"]
        server.shortcuts[f"{_SERVICE}Range".encode()] = self._start_read
        for name, conversions in _WRITES.items():
            method = _WriteMethod(methods[_SERVICE + name], *conversions)
            server.shortcuts[f"{_SERVICE}{name}".encode()] = partial(self._start_write, method)

    def expire(self) -> None:
        """Stop waiting for a member that has stopped, or that makes no progress."""
        oldest_s = self._now() - TIMEOUT_S
        for started_s, done in list(self._pending.values()):
            if started_s <= oldest_s:
                done(None)

    def _leader(self) -> Member | None:
        member = IN_PROCESS.get(self._core.local.endpoint)
        has_room = len(self._pending) < MAX_PENDING
        # Response headers need the member's status, which `has_leader` implies.
        return (
            member if member and member.is_leader and self._core.has_leader and has_room else None
        )

    def _count(self, call: Call, method: EtcdMethod, code: StatusCode) -> None:
        self._calls.count(call, "unary")
        method.count(code)

    # ---- reads

    def _start_read(self, call: Call, message: bytes) -> bool:
        member = self._leader()
        if member is None:
            return False
        try:
            request = pb.RangeRequest.FromString(message)
            asker = self._core.identify_now(call)
        except (DecodeError, StoreError):
            return False
        key, serializable = request.key, request.serializable
        request.key, request.serializable, request.limit = b"", False, 0
        if not key or request.ByteSize():  # Every other field can change the result.
            return False
        done = partial(self._finish_read, call, member, asker, key)
        self._pending[call] = self._now(), done
        if serializable:
            done(True)
        else:
            member.read_barrier(done)
        return True

    def _finish_read(
        self, call: Call, member: Member, asker: Asker, key: bytes, is_confirmed: bool | None
    ) -> None:
        if self._pending.pop(call, None) is None:
            return
        response = self._read(member, asker, key) if is_confirmed else None
        if response is None:
            self._server.resume(call)
        else:
            self._count(call, self._range, _OK)
            self._server.complete(call, response)

    def _read(self, member: Member, asker: Asker, key: bytes) -> bytes | None:
        try:
            revision, record = member.get(asker.user, asker.revision, key)
        except StoreError:
            return None
        response = pb.RangeResponse()
        if record is not None:
            if len(record.value) > MAX_VALUE_BYTES:
                return None
            convert.add_key_value(response.kvs, record)
            response.count = 1
        self._core.set_header(response, revision)
        encoded: bytes = response.SerializeToString()
        return encoded

    # ---- writes

    def _start_write(self, method: _WriteMethod, call: Call, message: bytes) -> bool:
        member = self._leader()
        if member is None:
            return False
        try:
            op = method.decode(method.request_type.FromString(message))
            asker = self._core.identify_now(call)
        except (DecodeError, StoreError):
            return False
        if isinstance(op, Txn) and txn.is_read_only(op):
            return False
        write = self._core.store.reserve(asker.wrap(wire.encode_op(op)))
        if write is None:
            return False
        done = partial(self._finish_write, call, method, op, write)
        try:
            member.write(write.request, done)
        except StoreError:
            write.release()
            return False
        self._pending[call] = self._now(), done
        return True

    def _finish_write(
        self, call: Call, method: _WriteMethod, op: Op, write: ReservedWrite, packed: bytes | None
    ) -> None:
        if self._pending.pop(call, None) is None:
            return
        try:
            if packed is None:
                raise UnknownOutcome("timed out waiting for the local member")
            response = self._encode(method, op, wire.answer(wire.unpack(packed)))
        except UnknownOutcome:
            self._resend(call, method, op, write)
            return
        except (NotLeader, SessionExpired):
            self._server.resume(call)
        except StoreError as error:
            code, text = status_of(error)
            self._count(call, method.counters, code)
            self._server.fail(call, code, text)
        except Exception as error:  # The other writes of the log entry must get their responses.
            self._tasks.failed("gRPC call", error)
            self._count(call, method.counters, StatusCode.UNKNOWN)
            self._server.fail(call, StatusCode.UNKNOWN, INTERNAL_ERROR)
        else:
            self._count(call, method.counters, _OK)
            self._server.complete(call, response)
        write.release()

    def _resend(self, call: Call, method: _WriteMethod, op: Op, write: ReservedWrite) -> None:
        if call.gone:
            write.release()
            self._server.resume(call)
            return
        # The call's own task may be cancelled before it starts, and would not release the write.
        resent = self._tasks.run("resend", self._core.store.resend(write), expected=StoreError)

        async def respond(call: Call) -> None:
            code = StatusCode.CANCELLED
            try:
                result = await resent
                await self._core.applied_locally(result[0])
                await call.answer(self._encode(method, op, result))
                code = _OK
            except StoreError as error:
                code, text = status_of(error)
                raise CallFailed(code, text) from error
            finally:
                self._count(call, method.counters, code)

        self._server.resume(call, respond)

    def _encode(self, method: _WriteMethod, op: Op, answer: Any) -> bytes:
        result = wire.decode_result(op, answer)
        response = method.encode(result)
        self._core.set_header(response, result.revision)
        encoded: bytes = response.SerializeToString()
        return encoded
