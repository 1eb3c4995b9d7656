"""The facade through which the rest of the server uses aggregation."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from actors import prometheus
from actors.seams import Seams
from cluster.apiserver.aggregation.autoregister import Autoregister
from cluster.apiserver.aggregation.availability import AvailabilityChecker
from cluster.apiserver.aggregation.peers import Peers
from cluster.apiserver.aggregation.proxy import Proxy
from cluster.apiserver.aggregation.schemas import V3, RemoteSchemas
from cluster.apiserver.aggregation.service_index import ApiServiceIndex
from cluster.apiserver.aggregation.services import SERVICES, Services
from cluster.apiserver.authn.user import User
from cluster.apiserver.catalogue import Catalogue
from cluster.apiserver.discovery import RemoteVersion
from cluster.apiserver.endpoints import SLICES
from cluster.apiserver.lookup import Lookup
from cluster.http.messages import Request, Response
from cluster.machinery.apiservices import KEY, ApiService, order
from cluster.machinery.apiservices.order import Priority
from cluster.storage.feed import Feed

OPENAPI = "/openapi/"


class Aggregation:
    """The aggregation layer. Call `start` after the caches have been created."""

    def __init__(
        self,
        seams: Seams,
        identity: Mapping[str, str],
        catalogue: Catalogue,
        lookup: Lookup,
        feed: Feed,
    ) -> None:
        """Create the aggregation layer.

        `identity` holds the paths of the front proxy's `cert` and `key`, or is empty.
        """
        served = catalogue.served[KEY]
        slices = catalogue.served[SLICES].registry.cache
        self._registered = ApiServiceIndex(served.registry.cache)
        self._peers = Peers(seams, Services(lookup, slices, seams.randomness), identity)
        self._keeper = AvailabilityChecker(seams, served, self._registered, self._peers)
        self._autoregister = Autoregister(seams, catalogue, served, feed)
        self._proxy = Proxy(self._peers)
        self.schemas = RemoteSchemas(seams, self._registered, self._peers)
        for key in (KEY, SERVICES, SLICES):
            catalogue.served[key].registry.cache.on_change(self._keeper.touch)

    @property
    def registered(self) -> bool:
        """Whether every built-in group version has an APIService."""
        return self._autoregister.done

    def start(self) -> None:
        self._keeper.start()
        self._autoregister.start()

    async def stop(self) -> None:
        await self._autoregister.stop()
        await self._keeper.stop()
        self._peers.close()

    # -- requests ------------------------------------------------------------------------------

    async def owner(self, path: str) -> ApiService | None:
        """Return the APIService that serves a path, or None if this server does."""
        if not path.startswith(OPENAPI):
            return self._registered.owner(path)
        if not self._registered.remote:
            return None
        await self.schemas.refresh(path)
        root = path.removeprefix(V3 + "/")
        if self.schemas.document(root) is not None:
            return None
        return self._registered.owner(f"/{root}") if root in self.schemas.index() else None

    def forwards(self, path: str) -> bool:
        """Return whether an aggregated API server handles this path."""
        return self._registered.owner(path) is not None

    def metrics(self) -> list[str]:
        """Return the metrics as Prometheus text, under upstream's names."""
        name = "aggregator_unavailable_apiservice"
        now = (({"name": each.name}, not each.available) for each in self._registered.all)
        lost = (({"name": n, "reason": r}, count) for (n, r), count in self._keeper.lost.items())
        return [
            *prometheus.family(name, "gauge", now),
            *prometheus.family(f"{name}_total", "counter", lost),
        ]

    async def forward(
        self, request: Request, service: ApiService, user: User, *, long: bool
    ) -> Response | None:
        """Forward a request to the server behind an APIService. See `Proxy.forward`."""
        return await self._proxy.forward(request, service, user, long=long)

    # -- discovery -----------------------------------------------------------------------------

    @property
    def generation(self) -> object:
        return self._registered.generation, self._keeper.generation

    def remote_versions(self) -> Sequence[RemoteVersion]:
        """Return the group versions of aggregated servers.

        Unresponsive servers are marked stale.
        """
        found = [self._keeper.found(service) for service in self._registered.remote]
        return [RemoteVersion(f.service.group, f.service.version, f.entry, f.fresh) for f in found]

    def priority(self, group: str, version: str) -> Priority:
        """Return a group version's priority, from its APIService if it has one."""
        return self._registered.priorities.get((group, version)) or order.of(group, version)
