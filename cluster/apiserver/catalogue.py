"""The catalogue of served resources, both built-in and custom.

Requests, discovery, OpenAPI and metrics all use it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence

from cluster.apiserver.served_resource import ServedResource
from cluster.machinery.resources import Resource

Source = Callable[[str], Awaitable[None]]


class Catalogue:
    """The served resources, indexed by a key such as "v1/pods".

    `generation` changes whenever a resource is added, changed or removed.
    """

    def __init__(self) -> None:
        self._served: dict[str, ServedResource] = {}
        self._sources: dict[str, tuple[str, ...]] = {}
        self._questions: tuple[Resource, ...] = ()
        self._catch_up: Source | None = None
        self._settled: Callable[[], Awaitable[None]] | None = None
        self._listeners: list[Callable[[], None]] = []
        self.generation = 0

    @property
    def served(self) -> Mapping[str, ServedResource]:
        """A live mapping of the served resources."""
        return self._served

    @property
    def resources(self) -> tuple[Resource, ...]:
        """All resources in the order of registration, followed by the virtual ones."""
        return (*(each.resource for each in self._served.values()), *self._questions)

    def ask(self, questions: Sequence[Resource]) -> None:
        """Register the virtual resources, such as reviews."""
        self._questions = tuple(questions)
        self._changed()

    def put(self, source: str, served: Sequence[ServedResource]) -> None:
        """Set the resources that one source, such as a CRD, serves. The list may be empty.

        A CRD cannot replace a built-in resource.
        """
        for key in self._sources.pop(source, ()):
            self._served.pop(key, None)
        keys = {
            _key(each.resource): each for each in served if _key(each.resource) not in self._served
        }
        self._served.update(keys)
        if keys:
            self._sources[source] = tuple(keys)
        self._changed()

    @property
    def storage_versions(self) -> dict[str, str]:
        """Return the storage apiVersion of each custom resource, by group resource."""
        found = self._served.values()
        return {each.resource.group_resource: each.stored_as for each in found if each.stored_as}

    def custom(self, resource: Resource) -> bool:
        """Whether a resource is defined by a CRD."""
        served = self._served.get(_key(resource))
        return served is not None and served.schema is not None

    def on_change(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the served resources change."""
        self._listeners.append(listener)

    def _changed(self) -> None:
        self.generation += 1
        for listener in self._listeners:
            listener()

    def follow(self, catch_up: Source, settled: Callable[[], Awaitable[None]]) -> None:
        """Register the callbacks that bring the catalogue up to date with the CRDs.

        `catch_up(key)` is awaited before a resource is reported as missing. `settled()` is awaited
        before a discovery document is served.
        """
        self._catch_up, self._settled = catch_up, settled

    async def settled(self) -> None:
        """Wait until all CRDs that this server has seen are served."""
        if self._settled is not None:
            await self._settled()

    async def find(self, key: str) -> ServedResource | None:
        """Return a served resource, or None. For an unknown key, first catch up with the store."""
        served = self._served.get(key)
        if served is None and self._catch_up is not None:
            await self._catch_up(key)
            served = self._served.get(key)
        return served


def _key(resource: Resource) -> str:
    return f"{resource.api_version}/{resource.plural}"
