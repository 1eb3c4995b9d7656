"""Reads of the newest state while the watch cache is seconds behind the store."""

from __future__ import annotations

import json

import pytest
from storage_helper import Storage, config_map, run

from cluster.machinery import status
from cluster.storage.listing import EXACT, ListOptions
from cluster.storage.selection import Selection


async def _late(*_: int) -> None:
    raise status.resource_version_too_large(9, 5)


def test_reads_use_the_store_while_the_cache_lags(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(storage: Storage) -> None:
        registry, lister = storage.registry("configmaps"), storage.lister("configmaps")
        for name in ("a", "b", "c"):
            await registry.create(config_map(name))
        await storage.feed.fresh()
        known = [await registry.get("default", name) for name in "abc"]
        monkeypatch.setattr(storage.feed, "fresh", _late)
        monkeypatch.setattr(storage.feed, "reach", _late)
        monkeypatch.setattr(storage.feed, "revision", 1)
        storage.caches["/registry/configmaps/"].replace([], 1)  # it knows none of them

        assert [await registry.get("default", name) for name in "abc"] == known
        asked = ListOptions(Selection("/registry/configmaps/default/"), limit=2)
        page = await lister.list(asked)
        assert [entry.data for entry in page.entries] == known[:2]
        rest = ListOptions(asked.selection, limit=2, continue_=page.continue_)
        assert [entry.data for entry in (await lister.list(rest)).entries] == known[2:]
        assert json.loads(known[0])["metadata"]["name"] == "a"

    run(body)


def test_a_list_at_an_old_revision_does_not_wait_for_a_cache_reload(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def waits(revision: int) -> None:
        raise AssertionError(f"waits for {revision}")

    async def body(storage: Storage) -> None:
        registry, lister = storage.registry("configmaps"), storage.lister("configmaps")
        await registry.create(config_map("a"))
        await storage.feed.fresh()
        storage.feed.ready.clear()
        monkeypatch.setattr(storage.feed, "reach", waits)
        asked = ListOptions(
            Selection("/registry/configmaps/"),
            resource_version=str(storage.feed.revision),
            match=EXACT,
        )
        page = await lister.list(asked)
        assert [entry.key for entry in page.entries] == ["/registry/configmaps/default/a"]

    run(body)
