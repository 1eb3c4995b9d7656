"""Bugs in API servers."""

from __future__ import annotations

import asyncio
from typing import Any

from campaigns.patching import Patch, replace, several
from cluster.apiserver.handlers import eviction
from cluster.machinery.status import ApiError
from cluster.storage import feed
from cluster.storage.cache import ResourceCache
from raftstore.errors import StoreError

SILENT_S = 0.5


def _cached(original: Any) -> Any:
    async def fresh(self: Any) -> None:
        """Serve from the cache without waiting for it to catch up."""

    return fresh


def _cached_without_a_store(original: Any) -> Any:
    async def fresh(self: Any) -> None:
        try:
            async with asyncio.timeout(SILENT_S):
                await original(self)
        except (StoreError, ApiError, TimeoutError):
            return

    return fresh


def _no_past(original: Any) -> Any:
    return 0


def _any_start(original: Any) -> Any:
    def loaded(self: Any, stored: Any, revision: int) -> None:
        original(self, stored, revision)
        self.floor = 0

    return loaded


def _one_more(original: Any) -> Any:
    def refuse(call: Any, budget: Any, pod: str) -> None:
        allowed = int(budget["status"].get("disruptionsAllowed") or 0)
        budget["status"]["disruptionsAllowed"] = max(1, allowed)

    return refuse


FORGOTTEN = "a new API server lets watches begin before its own start"

PLANTED: dict[str, Patch] = {
    "API servers answer reads from a cache that may be behind": replace(
        feed.Feed, "fresh", _cached
    ),
    "an API server without its store answers from its cache": replace(
        feed.Feed, "fresh", _cached_without_a_store
    ),
    FORGOTTEN: several(
        replace(feed, "HISTORY_REVISIONS", _no_past), replace(ResourceCache, "replace", _any_start)
    ),
    "evictions go beyond the disruption budgets": replace(eviction, "_refuse", _one_more),
}

EXPERIMENTS = {
    "api-server-links-slow": "API servers answer reads from a cache that may be behind",
    "api-server-cut-off": "an API server without its store answers from its cache",
    "api-server-killed": FORGOTTEN,
    "api-server-restarted": FORGOTTEN,
    "nodes-drained": "evictions go beyond the disruption budgets",
}
