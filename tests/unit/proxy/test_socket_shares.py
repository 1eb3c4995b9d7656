"""One namespace cannot use up the file descriptors of the userspace proxy."""

from __future__ import annotations

import asyncio
import resource

import pytest

from actors.seams import system_seams
from cluster.machinery.endpoints import Backend
from cluster.proxy.rules import Frontend, Rule
from cluster.proxy.userspace import UserspaceProxy


def test_the_namespace_with_the_most_listeners_is_cut(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _kind: (20, 20))
    owners = [*["large/web"] * 30, "small/web"]
    backends = (Backend("127.0.0.1", 9),)
    rules = {
        Frontend(f"127.89.0.{n}", 0, "TCP"): Rule(o, backends) for n, o in enumerate(owners, 1)
    }

    async def failed_owners() -> list[str]:
        proxy = UserspaceProxy(system_seams())
        try:
            return [rules[frontend].owner for frontend in await proxy.apply(rules)]
        finally:
            await proxy.stop()

    assert asyncio.run(failed_owners()) == ["large/web"] * 21
