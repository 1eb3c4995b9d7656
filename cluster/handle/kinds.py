"""Resolves kind names as kubectl does."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence

from cluster.client import Client, ClientError
from cluster.controllers import discovery
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

_DISCOVERY_S = 0.1


class Kinds:
    def __init__(self) -> None:
        self._served: Sequence[Resource] = ()

    def cached(self, kind: str, api_version: str = "") -> Resource | None:
        name, _, group = kind.lower().partition(".")
        for each in self._served:
            fits = group in ("", each.group) and api_version in ("", each.api_version)
            if fits and name in (each.plural, each.singular, each.kind.lower(), *each.short_names):
                return each
        return None

    async def discover(
        self, client: Client, kind: str, api_version: str = "", patience_s: float = 0.0
    ) -> Resource:
        """Repeat discovery until the server has a kind. Raises LookupError after `patience_s`."""
        end_s = time.monotonic() + patience_s
        while True:
            try:
                self._served = (await discovery.served(client)).resources
            except (ApiError, ClientError):
                if time.monotonic() >= end_s:
                    raise
            if resource := self.cached(kind, api_version):
                return resource
            if time.monotonic() >= end_s:
                raise LookupError(f"the cluster serves no {kind} {api_version}".rstrip())
            await asyncio.sleep(_DISCOVERY_S)


def namespace_for(resource: Resource, namespace: str) -> str:
    return (namespace or "default") if resource.namespaced else ""
