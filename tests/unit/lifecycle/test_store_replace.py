"""Replacing a member step by step, interrupted after each; real members in this process."""

from __future__ import annotations

import asyncio
import pathlib
import shutil
from dataclasses import replace
from typing import Any

import pytest
from local_store import keys, run, until_named

from cluster.cli.progress import Progress
from cluster.compose.store_access import MemberAddresses
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.store.store_replace import Replacement
from raftstore.client import StoreClient
from raftstore.types import ALL_FROM


class Interrupted(Exception):
    """Simulates Ctrl-C."""


class Operator:
    """Repairs a store member, and also acts as its supervisor."""

    def __init__(self, store: Any, client: StoreClient, name: str) -> None:
        self.store, self.client, self.name = store, client, name
        self.interrupts: list[str] = []
        self.calls: list[str] = []

    def replacement(self) -> Replacement:
        config = self.store.configs[self.name]
        place = MemberAddresses(config["peer_address"], config["client_address"])
        quiet = Progress(quiet=True)
        return Replacement(self, self.name, place, self.configure, quiet, 10.0, silent_s=0.3)  # type: ignore[arg-type]

    def __getattr__(self, method: str) -> Any:
        """Forward a call to the client, interrupting right after the chosen call."""
        call = getattr(self.client, method)
        if not method.startswith("member_") or method == "member_list":
            return call

        async def noting(*arguments: Any, **options: Any) -> Any:
            result = await call(*arguments, **options)
            self._note(method)
            return result

        return noting

    def configure(self, settings: dict[str, Any]) -> None:
        config = self.store.configs[self.name]
        if config != config | settings:
            config |= settings
            self.starting = asyncio.ensure_future(self.store.start(self.name))
            self._note("configure")

    def _note(self, step: str) -> None:
        self.calls.append(step)
        if step in self.interrupts:
            self.interrupts.remove(step)
            raise Interrupted


def test_a_lost_member_is_replaced_even_if_interrupted_after_any_step(
    tmp_path: pathlib.Path,
) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        await client.put(b"kept", b"1")
        lost = next(name for name in store.names if name != store.leader())
        await store.stop(lost)
        shutil.rmtree(tmp_path / lost)
        await asyncio.sleep(0.4)  # an election timeout: until then it counts as alive
        operator = Operator(store, client, lost)
        operator.interrupts = steps = ["member_remove", "member_add", "configure", "member_promote"]
        for _ in range(len(steps)):
            with pytest.raises(Interrupted):
                await operator.replacement().run()
        assert await operator.replacement().run() is False
        assert operator.calls == ["member_remove", "member_add", "configure", "member_promote"]
        members = (await client.member_list()).members
        assert sorted((m.name, m.learner) for m in members) == [(n, False) for n in store.names]
        await store.ready(lost)
        assert keys(store.members[lost]) == keys(store.members[store.leader()])
        assert (await client.range(b"\0", ALL_FROM)).count == 1

    run(tmp_path, 3, scenario)


def test_an_unstarted_learner_at_another_address_is_removed_only_if_we_added_it(
    tmp_path: pathlib.Path,
) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        lost = next(name for name in store.names if name != store.leader())
        await store.stop(lost)
        operator = Operator(store, client, lost)
        former = MemberAddresses("127.0.0.1:1", "127.0.0.1:2")
        operator.interrupts = ["member_add"]
        with pytest.raises(Interrupted):
            await replace(operator.replacement(), place=former).run()

        with pytest.raises(LifecycleError, match="another member is a learner"):
            await operator.replacement().run()
        assert await replace(operator.replacement(), former_peers=[former.peer]).run()
        members = (await client.member_list()).members
        assert sorted((m.name, m.learner) for m in members) == [(n, False) for n in store.names]

    run(tmp_path, 3, scenario)


def test_a_member_that_was_last_seen_at_the_same_address_is_kept(tmp_path: pathlib.Path) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        lost, other = (name for name in store.names if name != store.leader())
        await store.stop(lost)
        operator = Operator(store, client, lost)
        place = operator.replacement().place._replace(peer=store.configs[other]["peer_address"])
        operator.interrupts = ["member_remove"]
        with pytest.raises(Interrupted):
            await replace(operator.replacement(), place=place).run()
        members = (await client.member_list()).members
        assert {m.name for m in members} == {*store.names} - {lost}

    run(tmp_path, 3, scenario)


def test_a_healthy_member_is_left_alone(tmp_path: pathlib.Path) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        operator = Operator(store, client, store.names[0])
        assert await operator.replacement().run() is False
        assert operator.calls == []

    run(tmp_path, 3, scenario)


def test_a_replacement_that_would_lose_quorum_is_rejected(tmp_path: pathlib.Path) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        [lost] = [name for name in store.names if name != store.leader()]
        await store.stop(lost)
        impatient = StoreClient(store.endpoints, timeout_s=1.0)  # The test waits out this timeout.
        await impatient.start(store.seams)
        try:
            with pytest.raises(LifecycleError) as refused:
                await Operator(store, impatient, lost).replacement().run()
        finally:
            await impatient.stop()
        assert "majority" in str(refused.value)
        assert refused.value.hint

    run(tmp_path, 2, scenario)
