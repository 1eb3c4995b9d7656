"""Manages the connections to each APIService's server, and replaces them when it changes."""

from __future__ import annotations

from collections.abc import Mapping

from actors.seams import Seams
from cluster.apiserver.aggregation.links import Exchange, Link
from cluster.apiserver.aggregation.services import Services
from cluster.apiserver.endpoints import Address
from cluster.client.timeouts import timeout
from cluster.machinery.apiservices import ApiService
from cluster.machinery.apiservices.service import ServiceReference

MAX_RESPONSE_BYTES = 32 << 20


class Peers:
    """The connections to all aggregated API servers.

    `identity` holds the paths of the front proxy's `cert` and `key`.
    """

    def __init__(self, seams: Seams, services: Services, identity: Mapping[str, str]) -> None:
        self._seams, self.services, self._identity = seams, services, identity
        self._links: dict[str, tuple[object, Link]] = {}

    def host(self, service: ApiService) -> str:
        """Return the value of the Host header."""
        reference = _reference(service)
        return f"{reference.host}:{reference.port}"

    async def exchange(
        self,
        service: ApiService,
        message: bytes,
        *,
        long: bool = False,
        repeatable: bool = False,
        address: Address | None = None,
    ) -> Exchange:
        """Send a request to `address` or a ready endpoint. Raises Unresolved or BackendError."""
        found = address or self.services.pick(_reference(service))
        link = self._link(service)
        return await link.exchange(found, message, long=long, repeatable=repeatable)

    async def ask(
        self, service: ApiService, message: bytes, timeout_s: float, address: Address | None = None
    ) -> tuple[int, Mapping[str, str], bytes]:
        """Send a request to an aggregated server and return the status, headers and body.

        Raises Unresolved, BackendError or TimeoutError.
        """
        async with timeout(self._seams.clock, timeout_s):
            exchange = await self.exchange(service, message, repeatable=True, address=address)
            try:
                return exchange.status, exchange.headers, await exchange.body(MAX_RESPONSE_BYTES)
            finally:
                exchange.close()

    def _link(self, service: ApiService) -> Link:
        wanted = service.uid, service.service, service.ca_bundle, service.skip_verify
        known = self._links.get(service.name)
        if known is not None and known[0] == wanted:
            return known[1]
        made = Link(self._seams, service, self._identity)
        if known is not None:
            known[1].close()
        self._links[service.name] = wanted, made
        return made

    def keep(self, service: ApiService) -> None:
        """Close the connections to addresses that the Service no longer has."""
        known = self._links.get(service.name)
        if known is not None:
            known[1].keep(set(self.services.addresses(_reference(service))))

    def forget(self, name: str) -> None:
        """Close the connections of a deleted APIService."""
        known = self._links.pop(name, None)
        if known is not None:
            known[1].close()

    def close(self) -> None:
        for name in list(self._links):
            self.forget(name)


def _reference(service: ApiService) -> ServiceReference:
    assert service.service is not None, "what is served here is not called"
    return service.service
