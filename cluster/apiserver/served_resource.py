"""The description of a resource that the API server serves."""

from __future__ import annotations

from dataclasses import dataclass, field

from cluster.apiserver.bodies import Object
from cluster.apiserver.idle_applies import IdleApplies
from cluster.machinery.apply import BUILTIN, Versions
from cluster.machinery.kinds import Kind
from cluster.machinery.printing import Printer
from cluster.machinery.resources import Resource
from cluster.machinery.scale import WORKLOAD, ScalePaths
from cluster.storage.feed import Progress
from cluster.storage.listing import Lister
from cluster.storage.registry import Registry


@dataclass(frozen=True)
class ServedResource:
    """A served resource with its registry, schema and other per-resource state.

    `form`, `printer`, `schema` (OpenAPI v3) and `stored_as` (the storage apiVersion) are set only
    for custom resources, because built-in resources use the schema tables. `warning` is sent to
    every client that uses the resource. `versions` holds the types for field management.
    """

    resource: Resource
    registry: Registry
    lister: Lister
    progress: Progress
    form: Kind | None = None
    printer: Printer | None = None
    scale: ScalePaths = WORKLOAD
    warning: str = ""
    schema: Object | None = None
    versions: Versions = BUILTIN
    stored_as: str = ""
    idle_applies: IdleApplies = field(default_factory=IdleApplies, compare=False)
