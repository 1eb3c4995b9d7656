"""The built-in API resources, with their names, scopes, verbs and subresources."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from cluster.machinery import meta, tables


@dataclass(frozen=True, slots=True)
class Subresource:
    """A subresource such as `deployments/scale`, which has its own kind and verbs."""

    name: str
    group: str
    version: str
    kind: str
    verbs: tuple[str, ...]

    @property
    def api_version(self) -> str:
        """The apiVersion of the subresource's kind, which may be in another group."""
        return f"{self.group}/{self.version}" if self.group else self.version


@dataclass(frozen=True, slots=True)
class Resource:
    """An API resource: one kind, served under one group and version."""

    group: str
    version: str
    plural: str
    kind: str
    namespaced: bool
    singular: str
    short_names: tuple[str, ...]
    categories: tuple[str, ...]
    verbs: tuple[str, ...]
    subresources: tuple[Subresource, ...]
    listed_as: str = ""

    @property
    def list_kind(self) -> str:
        """The kind of this resource's lists. A CRD can override the default."""
        return self.listed_as or f"{self.kind}List"

    @property
    def api_version(self) -> str:
        """The apiVersion, such as `apps/v1`, or `v1` for the core group."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @property
    def group_resource(self) -> str:
        """The plural name with the group, such as `deployments.apps`. The core group is omitted."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @property
    def group_kind(self) -> str:
        """The kind with the group, such as `Deployment.apps`, or `Pod` for the core group."""
        return f"{self.kind}.{self.group}" if self.group else self.kind

    @property
    def stable(self) -> bool:
        """Whether the version is stable. Alpha and beta versions are disabled by default."""
        return "alpha" not in self.version and "beta" not in self.version

    def subresource(self, name: str) -> Subresource | None:
        """Return the subresource with this name, or None."""
        return next((s for s in self.subresources if s.name == name), None)


def _resource(row: dict[str, Any]) -> Resource:
    group, version = meta.group_version(row["group_version"])
    return Resource(
        group=group,
        version=version,
        plural=row["plural"],
        kind=row["kind"],
        namespaced=row["namespaced"],
        singular=row["kind"].lower(),
        short_names=tuple(row["short_names"]),
        categories=tuple(row["categories"]),
        verbs=tuple(row["verbs"]),
        subresources=tuple(_subresource(s) for s in row["subresources"]),
    )


def _subresource(row: list[Any]) -> Subresource:
    name, api_version, kind, verbs = row
    return Subresource(name, *meta.group_version(api_version), kind, tuple(verbs))


def custom_resource(
    group: str, version: str, plural: str, kind: str, *, namespaced: bool = True
) -> Resource:
    """Describe a resource that is not built in, for use with informers and the client."""
    verbs = ("create", "delete", "get", "list", "patch", "update", "watch")
    return Resource(group, version, plural, kind, namespaced, kind.lower(), (), (), verbs, ())


ALL: tuple[Resource, ...] = tuple(_resource(row) for row in tables.load("resources.json"))
"""All resources, including alpha and beta versions. Servers serve `stable` ones by default."""


def _preference(resource: Resource) -> tuple[bool, bool, int]:
    """Return a sort key that prefers the core group, then stable versions, then newer versions."""
    digits = resource.version.removeprefix("v").split("alpha")[0].split("beta")[0]
    return resource.group != "", not resource.stable, -int(digits)


@lru_cache(maxsize=1)
def _by_name() -> dict[str, Resource]:
    names: dict[str, Resource] = {}
    for resource in sorted(ALL, key=_preference):
        names.setdefault(resource.plural, resource)
        names.setdefault(resource.group_resource, resource)
        names[f"{resource.api_version}/{resource.plural}"] = resource
    return names


@lru_cache(maxsize=1)
def _by_kind() -> dict[tuple[str, str], Resource]:
    return {(r.api_version, r.kind): r for r in ALL}


def find(name: str) -> Resource:
    """Find a resource by a name such as "pods", "deployments.apps" or "apps/v1/deployments".

    Raises KeyError if there is no such resource.
    """
    return _by_name()[name]


def for_kind(api_version: str, kind: str) -> Resource | None:
    """Return the resource whose objects have this apiVersion and kind, or None."""
    return _by_kind().get((api_version, kind))
