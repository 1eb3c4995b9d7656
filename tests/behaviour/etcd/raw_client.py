"""A raw client for the etcd API, which sends exactly the messages that a test specifies."""

from __future__ import annotations

import json
import pathlib
import queue
import re
import threading
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.request import urlopen

import grpc
from google.protobuf import text_format
from patience import seconds

from actors.tls import client_context
from raftstore.gateway import protocol_pb2 as pb

_ANSWERS: dict[str, Any] = {
    "KV/Range": pb.RangeResponse,
    "KV/Put": pb.PutResponse,
    "KV/DeleteRange": pb.DeleteRangeResponse,
    "KV/Txn": pb.TxnResponse,
    "Lease/LeaseGrant": pb.LeaseGrantResponse,
    "Lease/LeaseTimeToLive": pb.LeaseTimeToLiveResponse,
    "Lease/LeaseLeases": pb.LeaseLeasesResponse,
    "Maintenance/HashKV": pb.HashKVResponse,
    "Maintenance/Status": pb.StatusResponse,
    "Maintenance/Alarm": pb.AlarmResponse,
    "Auth/AuthStatus": pb.AuthStatusResponse,
    "Auth/Authenticate": pb.AuthenticateResponse,
    "Auth/RoleGet": pb.AuthRoleGetResponse,
}
"""Response types of the methods that return more than a header."""


class RawClient:
    """Calls methods on the first of `endpoints`. Responses are formatted without IDs and terms."""

    def __init__(self, endpoints: Sequence[str], tls: Mapping[str, str]) -> None:
        ca, cert, key = (pathlib.Path(tls[name]).read_bytes() for name in ("ca", "cert", "key"))
        self._endpoint, self._tls = endpoints[0], client_context(tls)
        self._channel = grpc.secure_channel(
            endpoints[0],
            grpc.ssl_channel_credentials(ca, key, cert),
            options=[("grpc.max_receive_message_length", -1)],
        )
        self.token = ""

    def close(self) -> None:
        self._channel.close()

    def ask(self, method: str, request: Any = None) -> Any:
        """Call a method and return the response message. Raises grpc.RpcError."""
        answer = _ANSWERS.get(method, pb.HeaderOnly)
        call = self._channel.unary_unary(
            f"/etcdserverpb.{method}", lambda m: m.SerializeToString(), answer.FromString
        )
        metadata = (("token", self.token),) if self.token else ()
        return call(request or pb.Nothing(), timeout=seconds(), metadata=metadata)

    def tell(self, method: str, request: Any = None) -> str:
        """Call a method and return the response, or the error's code and message, as text."""
        try:
            return shown(self.ask(method, request))
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"  # type: ignore[attr-defined]

    def send_bytes(self, method: str, request: bytes) -> str:
        """Like `tell`, for a request that our message classes cannot encode."""
        answer = _ANSWERS.get(method, pb.HeaderOnly)
        call = self._channel.unary_unary(f"/etcdserverpb.{method}", bytes, answer.FromString)
        try:
            return shown(call(request, timeout=seconds()))
        except grpc.RpcError as error:
            return f"{error.code().name}: {error.details()}"  # type: ignore[attr-defined]

    def page(self, path: str) -> Any:
        """Fetch a JSON page from the member over HTTP."""
        with urlopen(f"https://{self._endpoint}{path}", None, seconds(), context=self._tls) as page:
            return json.load(page)

    def watch(self) -> RawStream:
        call = self._channel.stream_stream(
            "/etcdserverpb.Watch/Watch",
            lambda m: m.SerializeToString(),
            pb.WatchResponse.FromString,
        )
        return RawStream(call)

    def keep_alive(self) -> RawStream:
        call = self._channel.stream_stream(
            "/etcdserverpb.Lease/LeaseKeepAlive",
            lambda m: m.SerializeToString(),
            pb.LeaseKeepAliveResponse.FromString,
        )
        return RawStream(call)


class RawStream:
    """A stream that sends requests one by one and queues responses in order of arrival."""

    def __init__(self, call: Any) -> None:
        self._requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._answers: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._call = call(iter(self._requests.get, None))
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        try:
            for answer in self._call:
                self._answers.put(answer)
            self._answers.put("end")
        except grpc.RpcError as error:
            self._answers.put(f"{error.code().name}: {error.details()}")  # type: ignore[attr-defined]

    def send(self, *requests: Any) -> None:
        for request in requests:
            self._requests.put(request)

    def create(self, **fields: Any) -> None:
        self.send(pb.WatchRequest(create_request=pb.WatchCreateRequest(**fields)))

    def cancel(self, watch_id: int) -> None:
        self.send(pb.WatchRequest(cancel_request=pb.WatchCancelRequest(watch_id=watch_id)))

    def ask_progress(self) -> None:
        self.send(pb.WatchRequest(progress_request=pb.Nothing()))

    def take(self) -> Any:
        """Return the next response, or the stream's final status."""
        return self._answers.get(timeout=seconds())

    def told(self, number: int = 1) -> list[str]:
        return [shown(self.take()) for _ in range(number)]

    def collect(self, count: int, quiet_s: float) -> list[Any]:
        """Wait for `count` events or notices, and then until the stream is quiet."""
        responses = []
        while count > 0:
            responses.append(self.take())
            count -= len(getattr(responses[-1], "events", ())) or 1
        while True:
            try:
                responses.append(self._answers.get(timeout=quiet_s))
            except queue.Empty:
                return responses

    def close(self) -> None:
        self._requests.put(None)
        self._call.cancel()


def shown(answer: Any) -> str:
    if isinstance(answer, str):
        return answer
    text = text_format.MessageToString(answer, as_one_line=True)
    text = re.sub(r"\b(cluster_id|member_id|raft_term): \d+ ?", "", text)
    return re.sub(r"(value|key): \"(.{30})[^\"]{100,}\"", r'\1: "\2..."', text).strip()


# ---- requests, by what they are

METHODS = {
    pb.PutRequest: ("KV/Put", "request_put"),
    pb.RangeRequest: ("KV/Range", "request_range"),
    pb.DeleteRangeRequest: ("KV/DeleteRange", "request_delete_range"),
    pb.TxnRequest: ("KV/Txn", "request_txn"),
    pb.CompactionRequest: ("KV/Compact", ""),
    pb.LeaseGrantRequest: ("Lease/LeaseGrant", ""),
    pb.LeaseIdRequest: ("Lease/LeaseRevoke", ""),
    pb.AlarmRequest: ("Maintenance/Alarm", ""),
    pb.AuthUserAddRequest: ("Auth/UserAdd", ""),
    pb.AuthUserRoleRequest: ("Auth/UserGrantRole", ""),
    pb.AuthUserChangePasswordRequest: ("Auth/UserChangePassword", ""),
    pb.AuthRoleGrantPermissionRequest: ("Auth/RoleGrantPermission", ""),
    pb.AuthenticateRequest: ("Auth/Authenticate", ""),
}


def put(key: bytes, value: bytes = b"", **fields: Any) -> Any:
    return pb.PutRequest(key=key, value=value, **fields)


def read(key: bytes, range_end: bytes = b"", **fields: Any) -> Any:
    return pb.RangeRequest(key=key, range_end=range_end, **fields)


def delete(key: bytes, range_end: bytes = b"", **fields: Any) -> Any:
    return pb.DeleteRangeRequest(key=key, range_end=range_end, **fields)


def txn(success: Any = (), failure: Any = (), compare: Any = ()) -> Any:
    def op(request: Any) -> Any:
        return pb.RequestOp(**{METHODS[type(request)][1]: request})

    return pb.TxnRequest(compare=compare, success=map(op, success), failure=map(op, failure))


def answers(client: RawClient, *requests: Any) -> list[Any]:
    return [client.tell(METHODS[type(request)][0], request) for request in requests]


def revision(client: RawClient) -> int:
    found: int = client.ask("KV/Range", read(b"x")).header.revision
    return found
