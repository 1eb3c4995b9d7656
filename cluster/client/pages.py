"""An HTTPS server for `/metrics`, `/healthz`, `/statusz` and `/flagz`.

It is used by components that have no other HTTP endpoints.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from actors import prometheus, tls
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client.errors import ClientError
from cluster.client.reviews import Reviews, Unauthenticated
from cluster.http.listener import HttpListener
from cluster.http.messages import Request, Response
from cluster.http.zpages import PATHS, ZPages
from cluster.machinery.codec import json_codec
from cluster.machinery.health_metrics import HealthMetrics
from cluster.machinery.status import ApiError

Page = Callable[[], str]


def health_pages() -> Mapping[str, Page]:
    """Return the handlers for `/healthz` and for its metrics at `/metrics/slis`."""
    metrics = HealthMetrics()

    def healthz() -> str:
        metrics.record("healthz", "ping", True)
        return "ok"

    def slis() -> str:
        healthz()
        return metrics.text()

    return {"/healthz": healthz, "/metrics/slis": slis}


class Pages:
    """Serves clients with a certificate from the cluster CA, or a token that may get the path."""

    def __init__(
        self, seams: Seams, component: str, pages: Mapping[str, Page], settings: Mapping[str, Any]
    ) -> None:
        self._listener, self._pages = HttpListener(seams, self._handle), pages
        self._about = ZPages(component, settings, pages, seams.clock.wall)
        self._tasks = Tasks(seams.clock)

    async def start(self, config: Mapping[str, Any], reviews: Reviews) -> str:
        """Listen on the config's `address` (port 0 picks a free one), and return the address."""
        self._reviews = reviews
        host, _, port = config["address"].rpartition(":")
        context = tls.server_context(config["tls"], require_client=False)
        await self._listener.start(host, int(port), context)
        if for_pods := config.get("address_for_pods"):
            listen = partial(self._listener.start_when_routed, for_pods, context)
            self._tasks.keep("address for pods", listen)
        return f"{host}:{self._listener.port}"

    async def stop(self) -> None:
        await self._tasks.stop()
        await self._listener.stop()

    async def _handle(self, request: Request) -> Response:
        if request.peer_certificate:
            return await self._answer(request)
        attributes = {"nonResourceAttributes": {"verb": "get", "path": request.path}}
        try:
            user = await self._reviews.authenticate(request.headers)
            if await self._reviews.allows(user, attributes):
                return await self._answer(request)
            code, text = 403, f"user {user[0]} may not get the path {request.path}"
        except Unauthenticated:
            code, text = 401, "send a client certificate or a valid bearer token"
        except (ApiError, ClientError) as error:
            code, text = 503, f"failed to check the token: {error}"
        return Response(code, f"{text}\n".encode(), prometheus.CONTENT_TYPE)

    async def _answer(self, request: Request) -> Response:
        if request.method != "GET":
            return Response(405, b"only GET\n", prometheus.CONTENT_TYPE)
        if request.path in self._pages:
            return Response(200, self._pages[request.path]().encode(), prometheus.CONTENT_TYPE)
        try:
            found = self._about.answer(request)
        except ApiError as error:
            return Response(error.code, json_codec.encode(error.status))
        known = ", ".join((*self._pages, *PATHS))
        return found or Response(404, f"there are {known}\n".encode(), prometheus.CONTENT_TYPE)
