"""An HTTPS server for `/metrics`, `/healthz`, `/statusz` and `/flagz`.

It is used by components that have no other HTTP endpoints.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from actors import prometheus, tls
from actors.seams import Seams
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
    """Serves plain-text endpoints to clients that have a certificate from the cluster CA."""

    def __init__(
        self, seams: Seams, component: str, pages: Mapping[str, Page], settings: Mapping[str, Any]
    ) -> None:
        self._listener, self._pages = HttpListener(seams, self._answer), pages
        self._about = ZPages(component, settings, pages, seams.clock.wall)

    async def start(self, address: str, files: Mapping[str, str]) -> str:
        """Listen on `host:port` (0 picks a free port) and return the actual address."""
        host, _, port = address.rpartition(":")
        await self._listener.start(host, int(port), tls.server_context(files))
        return f"{host}:{self._listener.port}"

    async def stop(self) -> None:
        await self._listener.stop()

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
