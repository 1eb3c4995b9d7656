"""Reads and writes the scale subresource of any kind, including custom resources."""

from __future__ import annotations

from cluster.client import Client
from cluster.client.paths import path
from cluster.controllers import discovery
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

LIMIT = 1000
CONFLICT_RETRIES = 4


class Scales:
    """Reads scale subresources, caching the resource for each kind until a request fails."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._known: dict[tuple[str, str], Resource] = {}

    async def get(self, reference: Object, namespace: str) -> tuple[Resource, Object]:
        """Return the resource and the Scale of a reference (apiVersion, kind, name).

        Raises a 404 if the kind or the object does not exist, or the kind has no scale subresource.
        """
        kind = reference.get("apiVersion", ""), reference["kind"]
        resource = self._known.get(kind) or await discovery.of_reference(self._client, reference)
        target = path(resource, namespace, reference["name"], "scale")
        answer = await self._client.raw("GET", target)
        scale = json_codec.decode(answer.body)
        if answer.status != 200:
            self._known.pop(kind, None)
            raise ApiError({"code": answer.status, **scale})
        if len(self._known) >= LIMIT:
            self._known.clear()
        self._known[kind] = resource
        return resource, scale

    async def resize(self, reference: Object, namespace: str, replicas: int) -> None:
        """Set the desired replicas, and retry if the object changes concurrently."""
        for attempt in range(CONFLICT_RETRIES + 1):
            resource, scale = await self.get(reference, namespace)
            resized = {**scale, "spec": {"replicas": replicas}}
            try:
                await self._client.update(resource, resized, subresource="scale")
                return
            except ApiError as error:
                if error.code != 409 or attempt == CONFLICT_RETRIES:
                    raise
