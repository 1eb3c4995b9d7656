"""Bugs in the supervision and repair of components."""

from __future__ import annotations

import asyncio
import sys
from dataclasses import replace as changed
from typing import Any

from actors.group import ComponentGroup
from actors.repairs import Repair
from campaigns.patching import Patch, replace

HEAD = "--gcs-address="


def _well_with_ray_only(original: Any) -> Any:
    async def health(self: Any) -> Any:
        found = await original(self)
        head = next(word.removeprefix(HEAD) for word in sys.argv if word.startswith(HEAD))
        host, _, port = head.rpartition(":")
        try:
            (await asyncio.open_connection(host, int(port)))[1].close()
        except OSError:
            return changed(found, failed=True)
        return found

    return health


def _nothing_helps(original: Any) -> Any:
    return lambda *args: False


PLANTED: dict[str, Patch] = {
    "a damaged member of the store is not replaced": replace(Repair, "fits", _nothing_helps),
    "a component without Ray's head counts as failed": replace(
        ComponentGroup, "health", _well_with_ray_only
    ),
}

EXPERIMENTS = {
    "store-disk-damaged": "a damaged member of the store is not replaced",
    "ray-head-killed": "a component without Ray's head counts as failed",
}
