"""Watches the objects that Gateways depend on, once their CRDs are installed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from cluster.client import Informer, Informers
from cluster.ingress.gateway.snapshot import GROUP, Snapshot, is_ours
from cluster.ingress.references import TLS_TYPE, ReferenceTargets
from cluster.machinery.resources import Resource, custom_resource

CLASSES = custom_resource(GROUP, "v1", "gatewayclasses", "GatewayClass", namespaced=False)
GATEWAYS = custom_resource(GROUP, "v1", "gateways", "Gateway")
ROUTES = custom_resource(GROUP, "v1", "httproutes", "HTTPRoute")
GRANTS = custom_resource(GROUP, "v1beta1", "referencegrants", "ReferenceGrant")
_DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
_NEW_S = 10.0
"""The time to wait for a new CRD to be served."""


class GatewayWatches:
    """Watches Gateway API objects and calls `changed` whenever they may have changed."""

    def __init__(self, informers: Informers, changed: Callable[[], None]) -> None:
        self._informers, self._changed = informers, changed
        self._followed: set[Informer] = set()

    async def world(self) -> Snapshot | None:
        """Return a snapshot of the Gateway API objects, or None if raykube has no GatewayClass.

        Only GatewayClasses are watched until one of them names raykube as its controller.
        """
        classes = await self._listed(CLASSES)
        if classes is None or not any(map(is_ours, classes.list())):
            return None
        lists = [await self._listed(each) for each in (GATEWAYS, ROUTES, GRANTS)]
        gateways, routes, grants = (each.list() if each else [] for each in lists)
        namespaces = await self._follow(self._informers.of("namespaces"))
        services = await self._follow(self._informers.of("services"))
        secrets = await self._follow(self._informers.of("secrets", f"type={TLS_TYPE}"))
        return Snapshot(
            classes.list(),
            gateways,
            routes,
            grants,
            namespaces,
            ReferenceTargets(services, secrets),
        )

    async def _listed(self, kind: Resource) -> Informer | None:
        """Return a synced informer for a kind, or None if the kind is not served."""
        definitions = await self._follow(self._informers.of(_DEFINITIONS, metadata_only=True))
        if definitions.get(kind.group_resource) is None:
            return None
        try:
            async with asyncio.timeout(_NEW_S):
                return await self._follow(self._informers.of(kind))
        except TimeoutError:  # Its first objects will trigger `changed`.
            return None

    async def _follow(self, informer: Informer) -> Informer:
        if informer not in self._followed:
            self._followed.add(informer)
            informer.subscribe(lambda _kind, _old, _new: self._changed())
        await informer.synced()
        return informer
