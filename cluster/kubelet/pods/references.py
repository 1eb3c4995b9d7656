"""Caches the ConfigMaps and Secrets that this node's pods refer to.

Each object has its own watch, because a node may read only the objects that its pods name.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from cluster.client import Client, Informer
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError


class References:
    """A cache of the ConfigMaps and Secrets that pods refer to.

    Each object is watched from its first use until the node has no more pods in that namespace.
    """

    def __init__(self, client: Client, on_change: Callable[[str], None]) -> None:
        self._client = client
        self._on_change = on_change
        self._informers: dict[tuple[str, str, str], Informer] = {}

    async def get(self, resource: str, namespace: str, name: str) -> Object | None:
        """Return an object, or None if it does not exist. Raises ClientError or ApiError."""
        informer = self._follow(resource, namespace, name)
        found = informer.get(f"{namespace}/{name}")
        if found is not None:
            return found
        try:  # The cache may lag: a pod is often created right after its ConfigMap.
            return await self._client.get(resource, name, namespace)
        except ApiError as error:
            if error.code == 404:
                return None
            raise

    def _follow(self, resource: str, namespace: str, name: str) -> Informer:
        informer = self._informers.get((resource, namespace, name))
        if informer is None:
            selector = f"metadata.name={name}"
            informer = Informer(self._client, resource, namespace, field_selector=selector)
            self._informers[resource, namespace, name] = informer
            informer.subscribe(lambda *_: self._on_change(namespace))
            informer.start()
        return informer

    async def keep_only(self, namespaces: set[str]) -> None:
        """Stop watching objects outside the given namespaces."""
        # Remove all before waiting: a new pod must not get an informer that is about to stop.
        unused = [key for key in self._informers if key[1] not in namespaces]
        informers = [self._informers.pop(key) for key in unused]
        await asyncio.gather(*(informer.stop() for informer in informers))
