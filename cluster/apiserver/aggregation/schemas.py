"""Fetches the OpenAPI documents of other servers on demand, and caches them briefly."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from actors.seams import Seams
from cluster.apiserver.aggregation import messages
from cluster.apiserver.aggregation.peers import Peers
from cluster.apiserver.aggregation.service_index import ApiServiceIndex
from cluster.apiserver.aggregation.services import Unresolved
from cluster.apiserver.proxying.answers import BackendError
from cluster.machinery import openapi
from cluster.machinery.apiservices import ApiService
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest

log = logging.getLogger(__name__)

KEPT_S = 30.0
TIMEOUT_S = 10.0
V2, V3 = "/openapi/v2", "/openapi/v3"


@dataclass
class _Server:
    """The cached OpenAPI documents of one aggregated server. `v2` is trimmed and JSON-encoded."""

    asked_s: dict[str, float] = field(default_factory=dict)
    index: dict[str, str] = field(default_factory=dict)
    v2: bytes = b""
    made: dict[str, bytes] = field(default_factory=dict)


class RemoteSchemas:
    """The OpenAPI documents of aggregated servers, indexed by their backing Service.

    `generation` changes whenever a document changes.
    """

    def __init__(self, seams: Seams, registered: ApiServiceIndex, peers: Peers) -> None:
        self._seams, self._registered, self._peers = seams, registered, peers
        self._servers: dict[object, _Server] = {}
        self.generation = 0

    async def refresh(self, path: str) -> None:
        """Refetch outdated OpenAPI documents.

        If a server does not respond, keep its old document.
        """
        form = V2 if path.startswith(V2) else V3
        behind: dict[object, list[ApiService]] = {}
        for service in self._registered.remote:
            if service.available:
                behind.setdefault(service.service, []).append(service)
        for gone in self._servers.keys() - behind.keys():
            del self._servers[gone]
            self.generation += 1
        await asyncio.gather(*(self._ask(form, services) for services in behind.values()))

    def index(self) -> dict[str, str]:
        """Map each `apis/GROUP/VERSION` to its hashed URL in the v3 index."""
        return {
            root: url for server in self._servers.values() for root, url in server.index.items()
        }

    def document(self, root: str) -> bytes | None:
        """Return a v3 document converted from v2, or None if the server serves v3 itself."""
        for server in self._servers.values():
            if root in server.made:
                return server.made[root]
        return None

    def v2_documents(self) -> list[dict[str, Any]]:
        return [json_codec.decode(server.v2) for server in self._servers.values() if server.v2]

    async def _ask(self, form: str, services: Sequence[ApiService]) -> None:
        server = self._servers.setdefault(services[0].service, _Server())
        now_s = self._seams.clock.now()
        if now_s - server.asked_s.get(form, -KEPT_S) < KEPT_S:
            return
        server.asked_s[form] = now_s
        before = server.index, server.v2, server.made
        try:
            if form == V2:
                await self._ask_v2(server, services)
            else:
                await self._ask_v3(server, services)
        except (Unresolved, BackendError, TimeoutError, BadRequest, ValueError, TypeError) as error:
            log.info("failed to fetch the OpenAPI document of %s: %s", services[0].name, error)
        if before != (server.index, server.v2, server.made):
            self.generation += 1

    async def _ask_v3(self, server: _Server, services: Sequence[ApiService]) -> None:
        status, body = await self._get(services[0], V3)
        roots = {s.root.lstrip("/") for s in services}
        if status == 200:
            paths: Mapping[str, Any] = json_codec.decode(body).get("paths") or {}
            server.index = {r: paths[r]["serverRelativeURL"] for r in roots & paths.keys()}
            server.made = {}
        elif status == 404:
            await self._ask_v2(server, services)
            self._make(server, roots)

    def _make(self, server: _Server, roots: set[str]) -> None:
        if not server.v2:
            return
        document = json_codec.decode(server.v2)
        server.index, server.made = {}, {}
        for root in roots:
            part = openapi.trimmed(document, [f"/{root}"])
            made = json_codec.encode(openapi.upgraded(part))
            tag = hashlib.sha256(made).hexdigest().upper()
            server.made[root], server.index[root] = made, f"{V3}/{root}?hash={tag}"

    async def _ask_v2(self, server: _Server, services: Sequence[ApiService]) -> None:
        status, body = await self._get(services[0], V2)
        if status != 200:
            return
        part = openapi.trimmed(json_codec.decode(body), [s.root for s in services])
        openapi.encode_v2_protobuf(part)  # Raises if the document cannot be encoded.
        server.v2 = json_codec.encode(part)

    async def _get(self, service: ApiService, path: str) -> tuple[int, bytes]:
        message = messages.own_request(path, self._peers.host(service))
        status, _, body = await self._peers.ask(service, message, TIMEOUT_S)
        return status, body
