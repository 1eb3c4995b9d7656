"""The component that serves etcd's protocol for one member."""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from typing import Any
from urllib.parse import parse_qs

from actors import tls
from actors.component import Config, Health
from actors.seams import Seams
from actors.seams.clock import TimerHandle
from actors.settings import read
from actors.tasks import Tasks
from raftstore.client import StoreClient
from raftstore.errors import Unavailable
from raftstore.gateway.calls import Calls, Service, methods_of
from raftstore.gateway.cluster import Cluster
from raftstore.gateway.coordination import Elections, Locks
from raftstore.gateway.core import Core
from raftstore.gateway.direct import DirectCalls
from raftstore.gateway.json_gateway import JsonGateway
from raftstore.gateway.keys import Keys
from raftstore.gateway.leases import Leases
from raftstore.gateway.maintenance import Maintenance
from raftstore.gateway.monitoring import Monitoring
from raftstore.gateway.users import Users
from raftstore.gateway.watches import Watches
from raftstore.grpc_server.request import Request
from raftstore.grpc_server.server import Server
from raftstore.identity import own_organizations
from raftstore.raft.transport import split_address
from raftstore.settings import GatewaySettings

TIMEOUT_S = 7.0
"""How long a request waits for a leader: etcd's 5 s and two election timeouts."""
STATUS_S = 1.0
SEARCH_S = 0.1
"""The polling interval while the local member does not respond or knows no leader."""
GRACE_S = 1.0


class Gateway:
    """A component that serves etcd's v3 API and forwards the requests to the store."""

    def __init__(self) -> None:
        self._server: Server | None = None
        self._address: str | None = None
        self._timer: TimerHandle | None = None
        self._tasks = Tasks()
        self._asking: asyncio.Task[None] | None = None

    @property
    def address(self) -> str | None:
        return self._address

    async def start(self, seams: Seams, config: Config) -> None:
        """Start serving. Raises OSError if the address is in use."""
        settings = read(GatewaySettings, config)
        self._seams = seams
        self._store = StoreClient(settings.endpoints, settings.store_tls, TIMEOUT_S)
        await self._store.start(seams)
        self._local = self._store.member(settings.member, TIMEOUT_S)
        allowed = own_organizations(settings.tls)
        self._core = Core(seams, self._store, self._local, allowed)
        methods = methods_of(self._services(settings))
        self._json, self._monitoring = (
            JsonGateway(methods),
            Monitoring(self._core, methods, allowed),
        )
        self._server = Server(seams, methods, self._serve_http)
        self._direct = DirectCalls(self._core, self._server, methods, self._tasks)
        context = tls.server_context(settings.tls) if settings.tls else None
        await self._server.start(*split_address(settings.address), context)
        self._address = settings.address
        self._keep_status()

    def _services(self, settings: GatewaySettings) -> list[Service]:
        core, calls = self._core, Calls(self._core)
        scratch_folder = settings.scratch_folder or tempfile.gettempdir()
        plain: list[Any] = [Keys, Watches, Leases, Users, Locks, Elections]
        return [
            *(kind(core, calls) for kind in plain),
            Maintenance(core, calls, scratch_folder),
            Cluster(core, calls, "https" if settings.store_tls else "http"),
        ]

    def _keep_status(self) -> None:
        """Poll the local member for the term and revision that go into response headers."""
        if self._asking is None or self._asking.done():
            self._asking = self._tasks.run("status", self._ask_status())
        self._direct.expire()
        delay_s = STATUS_S if self._core.has_leader else SEARCH_S
        self._timer = self._seams.clock.call_later(delay_s, self._keep_status)

    async def _ask_status(self) -> None:
        with contextlib.suppress(Unavailable):
            await self._core.status()

    async def _serve_http(self, request: Request) -> None:
        path, _, query = request.headers[b":path"].decode("latin-1").partition("?")
        if path.startswith(("/v3/", "/v3beta/")):
            await self._json.serve(request, path)
        else:
            await self._monitoring.serve(request, path, parse_qs(query, keep_blank_values=True))

    async def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._server is not None:
            await self._server.stop(GRACE_S)
            await self._tasks.stop()
            self._local.close()
            await self._store.stop()

    async def health(self) -> Health:
        """Report the gateway as ready if the local member responds and has a leader."""
        ready = self._address is not None and self._core.has_leader
        return Health(ready, "serving" if ready else "its member does not respond or has no leader")
