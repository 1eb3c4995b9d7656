"""Converts a write to the version of its resource that a webhook or policy asks for."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.catalogue import Catalogue
from cluster.machinery import conversion, null_fields, resources
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.storage import encoding, offload

FindNamespace = Callable[[str], Awaitable[Object | None]]
CONVERTED = ("", "status")
"""Other subresources have their own objects, which are the same in all versions."""


@dataclass(frozen=True)
class ConvertedWrite:
    """A write whose objects have been converted to the API version of the resource `form`."""

    form: Resource
    new: Object | None
    old: Object | None


class Versions:
    """Converts built-in and custom resources between API versions for admission.

    It also looks up namespaces with `find_namespace`, for namespace selectors.
    """

    def __init__(self, catalogue: Catalogue, find_namespace: FindNamespace) -> None:
        self._catalogue, self.find_namespace = catalogue, find_namespace
        self._generation, self._others = -1, dict[str, list[Resource]]()

    def equivalents(self, resource: Resource) -> Sequence[Resource]:
        """Return the other served versions of a resource."""
        if self._generation != self._catalogue.generation:
            self._others.clear()
            self._generation = self._catalogue.generation
        own = f"{resource.api_version}/{resource.plural}"
        if own not in self._others:
            self._others[own] = [*self._built_in(own), *self._custom(resource)]
        return self._others[own]

    def _built_in(self, own: str) -> list[Resource]:
        stored = conversion.STORED.get(own, own)
        names = [stored, *(view for view, kept in conversion.STORED.items() if kept == stored)]
        return [resources.find(n) for n in names if n != own and n in self._catalogue.served]

    def _custom(self, resource: Resource) -> list[Resource]:
        return [
            served.resource
            for served in self._catalogue.served.values()
            if served.schema is not None
            and (served.resource.group, served.resource.plural) == (resource.group, resource.plural)
            and served.resource.version != resource.version
        ]

    async def namespace_of(self, review: Review) -> Object | None:
        """Return the object's namespace, or None if it is cluster-scoped."""
        if not review.namespace or review.resource.group_resource == "namespaces":
            return None
        return await self.find_namespace(review.namespace)

    async def shown(self, review: Review, form: Resource) -> ConvertedWrite:
        """Convert a write's objects to another API version, and add their null fields.

        Raises a 500 if the conversion fails.
        """
        new, old = review.new, review.old
        if form != review.resource and review.subresource in CONVERTED:
            new, old = [await self.converted(obj, form) for obj in (new, old)]
        if new is not None:
            new = await offload.compute(null_fields.added, new, is_stored=False)
        if old is not None:
            old = await offload.compute(null_fields.added, old)
        return ConvertedWrite(form, new, old)

    async def converted(self, obj: Object | None, form: Resource) -> Object | None:
        """Convert an object to another version of its resource."""
        if obj is None or obj.get("apiVersion") == form.api_version:
            return obj
        if conversion.convertible(obj["kind"], obj["apiVersion"], form.api_version):
            return conversion.convert(obj, form.api_version)
        served = self._catalogue.served[f"{form.api_version}/{form.plural}"]
        (data,) = await served.registry.form.load([encoding.encode(obj)])
        found = encoding.decode(data)
        if "resourceVersion" in obj["metadata"]:  # Stored bytes do not include it.
            found["metadata"]["resourceVersion"] = obj["metadata"]["resourceVersion"]
        return found
