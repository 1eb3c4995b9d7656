"""The metrics server component, which scrapes, serves the API and registers itself."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Annotated, Any

from actors import discovery
from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import POSITIVE, read
from actors.tasks import Tasks
from actors.tls import server_context
from cluster.client import Client, ClientConfig
from cluster.http.listener import HttpListener
from cluster.machinery import meta
from cluster.metrics import registration
from cluster.metrics.api import MetricsApi
from cluster.metrics.delegation import Delegation
from cluster.metrics.samples import Samples
from cluster.metrics.scraper import Scraper


@dataclass(frozen=True, kw_only=True)
class MetricsServerSettings:
    name: str
    """Name of this server."""
    address: str
    """`host:port` to listen on."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`. Also used for kubelets."""
    tls: Mapping[str, Any]
    """Serving certificate: the files `ca`, `cert` and `key`."""
    request_header: Mapping[str, Any]
    """Authentication of the API servers that proxy to it: `ca`, `allowed_names`."""
    resolution_s: Annotated[float, POSITIVE] = 15.0
    """Interval between scrapes."""
    scrape_targets: Mapping[str, Any] | None = None
    """Each `host:port` to publish for Prometheus, under `scheduler` and `controller-manager`."""


class MetricsServer:
    """The metrics server. Its certificate must be valid for `metrics.HOST`."""

    def __init__(self) -> None:
        self.address: str | None = None
        self._tasks: Tasks | None = None

    async def start(self, seams: Seams, config: Config) -> None:
        settings = read(MetricsServerSettings, config)
        own = ClientConfig.from_dict(settings.client)
        self._client = Client(own, seams, "metrics-server")
        self._samples = Samples()
        shown = own.tls()
        if shown is None:
            raise ValueError("the metrics server reaches the API server over https only")
        self._scraper = Scraper(self._client, seams, shown, self._samples, settings.resolution_s)
        delegation = Delegation(self._client, seams, settings.request_header)
        self._api = MetricsApi(self._client, seams, delegation, self._samples)
        host, _, port = settings.address.rpartition(":")
        tls = server_context(settings.tls, require_client=False)
        tls.load_verify_locations(settings.request_header["ca"])
        self._listener = HttpListener(seams, self._api.handle)
        await self._listener.start(host, int(port), tls)
        self.address = f"{host}:{self._listener.port}"
        self._scraper.start()
        started = meta.format_micro_time(seams.clock.wall())
        own_objects = registration.objects(host, self._listener.port, started)

        def objects() -> list[tuple[str, dict[str, Any]]]:
            targets = {
                component: discovery.addresses(own.addresses_file, component) or initial
                for component, initial in (settings.scrape_targets or {}).items()
            }
            return [*own_objects, *registration.scrape_services(targets)]

        self._tasks = Tasks(seams.clock)
        self._registration = registration.Registration(self._client, seams, objects)
        self._tasks.keep("registration", self._registration.run)

    async def health(self) -> Health:
        """Report ready once an API server has discovered this server, or another server has taken
        over its APIService.
        """
        facts = {"nodes": self._scraper.nodes, "scrapes": self._scraper.rounds}
        ready = self._api.found or self._registration.replaced
        return Health(ready, "" if ready else "metrics: not registered yet", facts)

    async def stop(self) -> None:
        if self._tasks is None:
            return
        await self._tasks.stop()
        await self._scraper.stop()
        await self._listener.stop()
        await self._client.close()
