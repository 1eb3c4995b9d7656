"""Keeps a host's catalog of loaded images and the cluster's ConfigMap equal."""

from __future__ import annotations

import asyncio
import logging
import os

from actors import files
from actors.seams import Clock
from actors.tasks import Tasks
from cluster.client import Client, ClientError, Informer
from cluster.engine.images import catalog
from cluster.engine.images.catalog import CONFIG_MAP, NAMESPACE
from cluster.engine.images.roots import Roots
from cluster.engine.images.store import ImageStore
from cluster.engine.interface.images import PullFailed
from cluster.engine.system.host import architecture
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

_POLL_S, _RETRY_S = 0.5, 5.0
_MARKER_POLL_S = 2.0
_MARKER = {"annotations": {catalog.REGISTRY_REACHED: "true"}}
_REPEAT_S = 30.0
"""How often to retry the removal of images that were in use."""


async def synchronize(
    client: Client, store: ImageStore, roots: Roots, known: Object | None
) -> None:
    """Merge the catalog with the ConfigMap `known` in both directions.

    Raises ApiError, ClientError or OSError.
    """
    shared = await _receive(store, roots, known)
    patch: Object = {}
    if data := catalog.data_patch(shared, store.catalog(), architecture()):
        patch["data"] = data
    if store.has_reached_registry() and not catalog.has_reached_registry(known):
        patch["metadata"] = _MARKER
    if patch:
        # If this overwrites a newer entry, the hosts that have the newer entry write it again.
        await _receive(store, roots, await _patch(client, known, patch))


async def _patch(client: Client, known: Object | None, patch: Object) -> Object:
    if known is None:  # RBAC can restrict an apply request to one name, unlike a create.
        empty = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": CONFIG_MAP}}
        await client.patch("configmaps", CONFIG_MAP, empty, NAMESPACE, kind="apply")
    return await client.patch("configmaps", CONFIG_MAP, patch, NAMESPACE)


async def may_have_reached_registry(client: Client) -> bool:
    """Return False only if it is certain that no node has reported a registry's response."""
    try:
        config_map = await client.find("configmaps", CONFIG_MAP, NAMESPACE)
    except (ApiError, ClientError) as error:
        log.warning("failed to check whether the cluster has reached a registry: %s", error)
        return True
    return catalog.has_reached_registry(config_map)


async def share_registry_marker(client: Client, clock: Clock, store: ImageStore) -> None:
    """Synchronize only whether a registry was reached, so that a single host's backups have it."""
    while True:
        try:
            known = await client.find("configmaps", CONFIG_MAP, NAMESPACE)
            if catalog.has_reached_registry(known):
                await asyncio.to_thread(store.mark_registry_reached)
                return
            while not store.has_reached_registry():
                await clock.sleep(_MARKER_POLL_S)
            await _patch(client, None, {"metadata": _MARKER})
            return
        except (ApiError, ClientError, OSError) as error:
            log.info("failed to share whether a registry was reached, will retry: %s", error)
            await clock.sleep(_RETRY_S)


async def _receive(store: ImageStore, roots: Roots, config_map: Object | None) -> catalog.Catalog:
    def merge() -> catalog.Catalog:
        if catalog.has_reached_registry(config_map):
            store.mark_registry_reached()
        shared = catalog.from_config_map(config_map, architecture())
        if store.merge_catalog(shared, roots.is_used):
            roots.collect()
        return shared

    return await asyncio.to_thread(merge)


class CatalogSync:
    def __init__(self, client: Client, clock: Clock, store: ImageStore, roots: Roots) -> None:
        self._client, self._clock, self._store, self._roots = client, clock, store, roots
        selector = f"metadata.name={CONFIG_MAP}"
        self._informer = Informer(client, "configmaps", NAMESPACE, field_selector=selector)
        self._tasks, self._receiving = Tasks(clock), asyncio.Lock()
        self._received: Object | None = None
        self._is_current = False

    def start(self) -> None:
        self._store.create()
        self._lock = files.share_lock(self._store.node_lock)
        self._informer.start()
        self._tasks.keep("image catalog", self._run)

    async def stop(self) -> None:
        await self._tasks.stop()
        await self._informer.stop()
        os.close(self._lock)

    async def refresh(self, *, is_missing: bool) -> None:
        """Bring the host's catalog up to date before an image is looked up. Raises PullFailed.

        For an image that `is_missing`, the watch is not enough: the pod may have overtaken it.
        """
        try:
            config_map = self._cached()
            if is_missing or not self._informer.has_synced:
                config_map = await self._client.find("configmaps", CONFIG_MAP, NAMESPACE)
            async with self._receiving:
                if config_map != self._received:
                    await _receive(self._store, self._roots, config_map)
                self._received, self._is_current = config_map, True
        except (ApiError, ClientError, OSError) as error:
            if is_missing and not (self._is_current or self._store.has_catalog()):
                raise PullFailed(f"failed to list the cluster's loaded images: {error}") from None

    def _cached(self) -> Object | None:
        return self._informer.get(f"{NAMESPACE}/{CONFIG_MAP}")

    async def _run(self) -> None:
        await self._informer.synced()
        handled: object = None
        while True:
            own = self._store.catalog(), self._store.has_reached_registry()
            state = self._cached(), own, self._clock.now() // _REPEAT_S
            if state != handled:
                try:
                    await synchronize(self._client, self._store, self._roots, self._cached())
                    handled = state
                except (ApiError, ClientError, OSError) as error:
                    log.warning("failed to share the loaded images with the cluster: %s", error)
                    await self._clock.sleep(_RETRY_S)
            await self._clock.sleep(_POLL_S)
