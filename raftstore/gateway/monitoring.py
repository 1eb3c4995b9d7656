"""etcd's monitoring endpoints: `/health`, `/livez`, `/readyz`, `/metrics` and `/version`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any

import orjson

from actors import process_metrics, prometheus
from raftstore.errors import Corrupt, NoLeader, StoreError
from raftstore.gateway.calls import EtcdMethod
from raftstore.gateway.core import LATEST_VERSION, Core
from raftstore.grpc_server.request import JSON, TEXT, Request
from raftstore.grpc_server.status import StatusCode
from raftstore.identity import Organizations, is_allowed
from raftstore.types import MemberStatus
from raftstore.wire import Kind

Query = Mapping[str, list[str]]
Page = tuple[HTTPStatus, Mapping[str, str], bytes]
CLUSTER_VERSION = LATEST_VERSION.rpartition(".")[0]
_CHECKS = {
    "/livez": ("serializable_read",),
    "/readyz": ("data_corruption", "serializable_read", "linearizable_read", "non_learner"),
}
_PROBES = _CHECKS | {f"{path}/{name}": (name,) for path, names in _CHECKS.items() for name in names}
_PROMETHEUS = {"content-type": prometheus.CONTENT_TYPE}


class Monitoring:
    """Serves the monitoring endpoints.

    Like data requests, `/metrics` requires a client certificate from an `allowed` organization.
    """

    def __init__(
        self, core: Core, methods: Mapping[str, EtcdMethod], allowed: Organizations
    ) -> None:
        self._core, self._methods, self._allowed = core, methods, allowed

    async def serve(self, request: Request, path: str, query: Query) -> None:
        await request.respond(*await self._page(request, path, query))

    async def _page(self, request: Request, path: str, query: Query) -> Page:
        if path not in ("/health", "/metrics", "/version") and path not in _PROBES:
            return HTTPStatus.NOT_FOUND, TEXT, b"404 page not found\n"
        if request.headers[b":method"] != b"GET":
            return HTTPStatus.METHOD_NOT_ALLOWED, {**TEXT, "allow": "GET"}, b"Method Not Allowed\n"
        if path == "/version":
            versions = {"etcdserver": LATEST_VERSION, "etcdcluster": f"{CLUSTER_VERSION}.0"}
            return HTTPStatus.OK, JSON, orjson.dumps(versions)
        if path == "/health":
            return await self._health(query)
        if path == "/metrics":
            return await self._metrics(request)
        return await self._probe(_PROBES[path], query)

    # ---- health

    async def _health(self, query: Query) -> Page:
        try:
            alarms = await self._alarms(serializable=query.get("serializable") == ["true"])
            raised = sorted(alarms.difference(query.get("exclude", ())))
            reason = f"ALARM {raised[0]}" if raised else ""
        except NoLeader:
            reason = "RAFT NO LEADER"
        except StoreError as error:
            reason = f"RANGE ERROR:{error}"
        if not reason:
            return HTTPStatus.OK, JSON, b'{"health":"true"}'
        body = orjson.dumps({"health": "false", "reason": reason})
        return HTTPStatus.SERVICE_UNAVAILABLE, JSON, body

    async def _alarms(self, *, serializable: bool) -> set[str]:
        """Return the active alarms. This read needs no permission, and no alarm blocks it."""
        if serializable:
            alarms = await self._core.local.query([Kind.ALARMS])
        else:
            await self._core.check_leader()
            alarms = await self._core.store.query([Kind.ALARMS])
        return {kind.upper() for _, kind in alarms}

    async def _probe(self, checks: tuple[str, ...], query: Query) -> Page:
        lines, has_failed = [], False
        for name in checks:
            if name in query.get("exclude", ()):
                continue
            try:
                await self._check(name)
                lines.append(f"[+]{name} ok\n")
            except StoreError as error:
                lines.append(f"[-]{name} failed: {error}\n")
                has_failed = True
        if has_failed:
            return HTTPStatus.SERVICE_UNAVAILABLE, TEXT, "".join(lines).encode()
        return HTTPStatus.OK, TEXT, "".join([*lines * ("verbose" in query), "ok\n"]).encode()

    async def _check(self, name: str) -> None:
        """Run the named health check, and raise StoreError if it fails."""
        if name == "non_learner":
            if await self._is_learner(await self._core.status()):
                raise StoreError("the member is a learner")
            return
        alarms = await self._alarms(serializable=name != "linearizable_read")
        if name == "data_corruption" and "CORRUPT" in alarms:
            raise Corrupt("alarm activated: CORRUPT")

    async def _is_learner(self, status: MemberStatus) -> bool:
        members = (await self._core.local.member_list()).members
        return any(member.learner for member in members if member.id == status.member_id)

    # ---- metrics

    async def _metrics(self, request: Request) -> Page:
        transport = request.connection.transport
        if transport is None or not is_allowed(transport, self._allowed):
            return HTTPStatus.FORBIDDEN, TEXT, b"the certificate does not allow store access\n"
        try:
            status = await self._core.status()
            is_learner = await self._is_learner(status)
        except StoreError as error:
            text = f"cannot read the member's status: {error}\n"
            return HTTPStatus.SERVICE_UNAVAILABLE, TEXT, text.encode()
        lines = [
            *_member_lines(status, is_learner),
            *_client_lines(self._core),
            *_call_lines(self._methods),
            *process_metrics.lines(),
        ]
        return HTTPStatus.OK, _PROMETHEUS, prometheus.page(lines).encode()


def _member_lines(status: MemberStatus, is_learner: bool) -> Iterator[str]:
    gauges: dict[str, Any] = {
        "etcd_server_has_leader": bool(status.leader),
        "etcd_server_is_leader": bool(status.leader) and status.leader_id == status.member_id,
        "etcd_server_is_learner": is_learner,
        "etcd_server_proposals_committed_total": status.raft_index,
        "etcd_server_proposals_applied_total": status.applied_index,
        "etcd_mvcc_db_total_size_in_bytes": status.db_size_bytes,
        "etcd_mvcc_db_total_size_in_use_in_bytes": status.db_size_bytes,
        "etcd_debugging_mvcc_current_revision": status.revision,
    }
    for name, value in gauges.items():
        yield from prometheus.family(name, "gauge", [({}, value)])
    for label, text in (
        ("server_id", f"{status.member_id:x}"),
        ("server_version", LATEST_VERSION),
        ("cluster_version", CLUSTER_VERSION),
    ):
        yield from prometheus.family(f"etcd_{label}", "gauge", [({label: text}, 1)])


def _client_lines(core: Core) -> Iterator[str]:
    yield from prometheus.family("etcd_debugging_mvcc_watcher_total", "gauge", [({}, core.watches)])
    requests = [
        ({"client_api_version": version.decode(), "type": kind}, count)
        for (version, kind), count in core.requests.items()
    ]
    yield from prometheus.family("etcd_server_client_requests_total", "counter", requests)


def _call_lines(methods: Mapping[str, EtcdMethod]) -> Iterator[str]:
    started, handled = [], []
    for path, method in methods.items():
        _, service, name = path.split("/")
        labels = {"grpc_method": name, "grpc_service": service, "grpc_type": method.kind}
        started.append((labels, method.started))
        for code, count in ({StatusCode.OK: 0} | method.handled).items():
            handled.append(({"grpc_code": _go_name(code), **labels}, count))
    yield from prometheus.family("grpc_server_started_total", "counter", started)
    yield from prometheus.family("grpc_server_handled_total", "counter", handled)


def _go_name(code: StatusCode) -> str:
    spellings = {StatusCode.OK: "OK", StatusCode.CANCELLED: "Canceled"}
    return spellings.get(code) or code.name.title().replace("_", "")
