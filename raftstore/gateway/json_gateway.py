"""etcd's JSON gateway: the gRPC methods as `POST /v3/...` with JSON bodies."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from http import HTTPStatus
from typing import Any

import orjson

from raftstore.gateway import json_codec
from raftstore.gateway.calls import EtcdMethod, check_request_size
from raftstore.gateway.large import LargeResponse
from raftstore.grpc_server.request import JSON, TEXT, Request
from raftstore.grpc_server.status import CallFailed, StatusCode

_SERVICES = {
    "etcdserverpb.KV": {
        "kv/range": "Range",
        "kv/put": "Put",
        "kv/deleterange": "DeleteRange",
        "kv/txn": "Txn",
        "kv/compaction": "Compact",
    },
    "etcdserverpb.Watch": {"watch": "Watch"},
    "etcdserverpb.Lease": {
        "lease/grant": "LeaseGrant",
        "lease/keepalive": "LeaseKeepAlive",
        "lease/revoke": "LeaseRevoke",
        "lease/timetolive": "LeaseTimeToLive",
        "lease/leases": "LeaseLeases",
        "kv/lease/revoke": "LeaseRevoke",
        "kv/lease/timetolive": "LeaseTimeToLive",
        "kv/lease/leases": "LeaseLeases",
    },
    "etcdserverpb.Cluster": {
        "cluster/member/add": "MemberAdd",
        "cluster/member/remove": "MemberRemove",
        "cluster/member/update": "MemberUpdate",
        "cluster/member/list": "MemberList",
        "cluster/member/promote": "MemberPromote",
    },
    "etcdserverpb.Maintenance": {
        "maintenance/alarm": "Alarm",
        "maintenance/status": "Status",
        "maintenance/defragment": "Defragment",
        "maintenance/hash": "Hash",
        "maintenance/hashkv": "HashKV",
        "maintenance/snapshot": "Snapshot",
        "maintenance/transfer-leadership": "MoveLeader",
    },
    "etcdserverpb.Auth": {
        "auth/enable": "AuthEnable",
        "auth/disable": "AuthDisable",
        "auth/status": "AuthStatus",
        "auth/authenticate": "Authenticate",
        "auth/user/add": "UserAdd",
        "auth/user/get": "UserGet",
        "auth/user/list": "UserList",
        "auth/user/delete": "UserDelete",
        "auth/user/changepw": "UserChangePassword",
        "auth/user/grant": "UserGrantRole",
        "auth/user/revoke": "UserRevokeRole",
        "auth/role/add": "RoleAdd",
        "auth/role/get": "RoleGet",
        "auth/role/list": "RoleList",
        "auth/role/delete": "RoleDelete",
        "auth/role/grant": "RoleGrantPermission",
        "auth/role/revoke": "RoleRevokePermission",
    },
    "v3lockpb.Lock": {"lock/lock": "Lock", "lock/unlock": "Unlock"},
    "v3electionpb.Election": {
        "election/campaign": "Campaign",
        "election/proclaim": "Proclaim",
        "election/leader": "Leader",
        "election/observe": "Observe",
        "election/resign": "Resign",
    },
}
_RENAMED_FIELDS = {
    "auth/user/revoke": {"name": "user"},
    "auth/role/get": {"role": "name"},
    "auth/role/delete": {"role": "name"},
}
"""These methods share a message of ours with others, for which etcd uses different field names."""
_HTTP_STATUSES = {
    StatusCode.CANCELLED: HTTPStatus.REQUEST_TIMEOUT,
    StatusCode.INVALID_ARGUMENT: HTTPStatus.BAD_REQUEST,
    StatusCode.DEADLINE_EXCEEDED: HTTPStatus.GATEWAY_TIMEOUT,
    StatusCode.NOT_FOUND: HTTPStatus.NOT_FOUND,
    StatusCode.ALREADY_EXISTS: HTTPStatus.CONFLICT,
    StatusCode.PERMISSION_DENIED: HTTPStatus.FORBIDDEN,
    StatusCode.RESOURCE_EXHAUSTED: HTTPStatus.TOO_MANY_REQUESTS,
    StatusCode.FAILED_PRECONDITION: HTTPStatus.BAD_REQUEST,
    StatusCode.ABORTED: HTTPStatus.CONFLICT,
    StatusCode.OUT_OF_RANGE: HTTPStatus.BAD_REQUEST,
    StatusCode.UNIMPLEMENTED: HTTPStatus.NOT_IMPLEMENTED,
    StatusCode.UNAVAILABLE: HTTPStatus.SERVICE_UNAVAILABLE,
    StatusCode.UNAUTHENTICATED: HTTPStatus.UNAUTHORIZED,
}


class JsonGateway:
    """Serves the gRPC methods over HTTP with JSON bodies. `methods` is keyed by gRPC path."""

    def __init__(self, methods: Mapping[str, EtcdMethod]) -> None:
        self._methods = {
            route: methods[f"/{service}/{name}"]
            for service, routes in _SERVICES.items()
            for route, name in routes.items()
        }

    async def serve(self, request: Request, path: str) -> None:
        route = path.split("/", 2)[2]
        method = self._methods.get(route)
        if method is None:
            await request.respond(HTTPStatus.NOT_FOUND, TEXT, b"Not Found\n")
        elif request.headers[b":method"] != b"POST":
            headers = {**TEXT, "allow": "POST"}
            await request.respond(HTTPStatus.METHOD_NOT_ALLOWED, headers, b"Method Not Allowed\n")
        else:
            request.headers = {
                name.removeprefix(b"grpc-metadata-"): value
                for name, value in request.headers.items()
            }
            channel = _JsonChannel(request, method.kind != "unary", _RENAMED_FIELDS.get(route, {}))
            await channel.run(method)


class _JsonChannel:
    """A `Channel` for JSON over HTTP.

    Each streamed message is sent as one line in its own HTTP chunk, because clients rely on that
    framing.
    """

    def __init__(self, request: Request, is_stream: bool, renamed: Mapping[str, str]) -> None:
        self.http, self._is_stream, self._renamed = request, is_stream, renamed

    async def run(self, method: EtcdMethod) -> None:
        try:
            await method.serve(self)
        except CallFailed as error:
            await self._send_error(error.code, str(error))
        else:
            self._start()
            self.http.end()

    async def request(self, request_type: Any) -> Any:
        text = await self._next_object() or b"{}"
        if await self._next_object() is not None:
            raise CallFailed(StatusCode.INVALID_ARGUMENT, "unexpected data after the request")
        request = json_codec.decode(text, request_type, self._renamed)
        check_request_size(request.ByteSize())
        return request

    async def requests(self, request_type: Any) -> AsyncIterator[Any]:
        while (text := await self._next_object()) is not None:
            yield json_codec.decode(text, request_type, self._renamed)
            await asyncio.sleep(0)  # A flood of requests must not block other clients.

    async def _next_object(self) -> bytes | None:
        scanner, http = json_codec.ObjectScanner(), self.http
        while (end := scanner.end(http.body)) is None:
            if http.ended:
                if http.body.strip():
                    raise CallFailed(StatusCode.INVALID_ARGUMENT, "unexpected EOF")
                return None
            await http.read_more()
        return http.take(end)

    async def send(self, response: Any) -> None:
        if self._is_stream:
            self._start()
            await self.http.write(b'{"result":%b}\n' % json_codec.encode(response))
        else:
            await self.http.respond(HTTPStatus.OK, JSON, json_codec.encode(response))

    async def send_large(self, response: LargeResponse) -> None:
        self._start()
        async for part in json_codec.encode_large(response):
            await self.http.write(part)

    async def _discard_body(self) -> None:
        """Read and discard the rest of the request body.

        Many clients miss a response that arrives while they are still sending.
        """
        left_bytes = 2 * json_codec.MAX_JSON_BYTES
        while (left_bytes := left_bytes - len(self.http.take(left_bytes))) and not self.http.ended:
            await self.http.read_more()

    def _start(self) -> None:
        if not self.http.started:
            self.http.start(HTTPStatus.OK, JSON)

    async def _send_error(self, code: StatusCode, text: str) -> None:
        status = _HTTP_STATUSES.get(code, HTTPStatus.INTERNAL_SERVER_ERROR)
        if self._is_stream:
            error = {
                "grpc_code": code.value,
                "http_code": status.value,
                "message": text,
                "http_status": status.phrase,
            }
            if not self.http.started:
                self.http.start(status, JSON)
            await self.http.write(orjson.dumps({"error": error}) + b"\n")
            self.http.end()
        elif self.http.started:
            self.http.abort()
        else:
            await self._discard_body()
            body = orjson.dumps({"error": text, "message": text, "code": code.value})
            await self.http.respond(status, JSON, body)
