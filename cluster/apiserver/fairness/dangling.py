"""Maintains the Dangling condition of FlowSchemas whose priority level is missing."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.apiserver.served_resource import ServedResource
from cluster.machinery import keys, meta
from cluster.machinery.meta import Object
from cluster.storage.entry import Entry

SCHEMAS = "flowcontrol.apiserver.k8s.io/v1/flowschemas"
LEVELS = "flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations"


class DanglingConditions:
    def __init__(self, served: Mapping[str, ServedResource]) -> None:
        self._schemas, self._levels = served[SCHEMAS], served[LEVELS]
        self._seen: tuple[list[tuple[str, int]], set[str]] | None = None

    async def refresh(self) -> None:
        """Update outdated Dangling conditions. Several servers may do this concurrently."""
        schemas = _entries(self._schemas)
        levels = {entry.key.rpartition("/")[2] for entry in _entries(self._levels)}
        seen = [(entry.key, entry.revision) for entry in schemas], levels
        if seen == self._seen:
            return
        for schema in (entry.decode() for entry in schemas):
            if not _is_told(schema, condition(schema, levels)):
                await self._write(meta.name(schema), levels)
        self._seen = seen

    async def _write(self, name: str, levels: set[str]) -> None:
        registry = self._schemas.registry

        async def told(schema: Object) -> Object:
            meta.set_condition(schema, condition(schema, levels), registry.now_s())
            return schema

        await registry.update("", name, told, subresource="status")


def _entries(served: ServedResource) -> list[Entry]:
    return list(served.registry.cache.entries(keys.prefix(served.resource, "")))


def condition(schema: Object, levels: set[str]) -> Object:
    name = schema["spec"]["priorityLevelConfiguration"]["name"]
    text = f'This FlowSchema references the PriorityLevelConfiguration object named "{name}"'
    if name in levels:
        end = {"status": "False", "reason": "Found", "message": f"{text} and it exists"}
    else:
        message = f"{text} but there is no such object"
        end = {"status": "True", "reason": "NotFound", "message": message}
    return {"type": "Dangling", **end}


def _is_told(schema: Object, wanted: Object) -> bool:
    found = meta.condition(schema, "Dangling") or {}
    return wanted.items() <= found.items()
