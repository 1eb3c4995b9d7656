"""Maintains the Dangling condition of FlowSchemas whose priority level is missing."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.apiserver.served_resource import ServedResource
from cluster.machinery import keys, meta
from cluster.machinery.meta import Object
from cluster.storage.entry import Entry

SCHEMAS = "flowcontrol.apiserver.k8s.io/v1/flowschemas"
LEVELS = "flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations"
WRITE_INTERVAL_S = 10.0
"""Limits the writes to one FlowSchema if another program keeps changing its condition."""


class DanglingConditions:
    def __init__(self, served: Mapping[str, ServedResource]) -> None:
        self._schemas, self._levels = served[SCHEMAS], served[LEVELS]
        self._seen: tuple[list[tuple[str, int]], set[str]] | None = None
        self._written_s: dict[str, float] = {}

    async def refresh(self, now_s: float) -> None:
        """Update outdated Dangling conditions. Several servers may do this concurrently."""
        schemas = _entries(self._schemas)
        levels = {entry.key.rpartition("/")[2] for entry in _entries(self._levels)}
        seen = [(entry.key, entry.revision) for entry in schemas], levels
        if seen == self._seen:
            return
        recent = {n: at_s for n, at_s in self._written_s.items() if now_s - at_s < WRITE_INTERVAL_S}
        self._written_s = recent
        decoded = map(Entry.decode, schemas)
        outdated = [meta.name(s) for s in decoded if not _is_told(s, condition(s, levels))]
        for name in outdated:
            if name not in recent:
                await self._write(name, levels)
                recent[name] = now_s
        self._seen = None if outdated else seen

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
