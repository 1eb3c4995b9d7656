"""Members of earlier releases work together with today's."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import pathlib
import sys

import pytest
import releases
from patience import comes_true, seconds

from actors.seams import system_seams
from actors.tasks import alongside
from campaigns.store.processes import StoreProcesses
from raftstore.client import StoreClient
from raftstore.errors import Unavailable, UnknownOutcome

pytestmark = [pytest.mark.more, pytest.mark.needs("git-history")]

BEFORE_PYSYNCOBJ, BEFORE_HASH_CHECKS = "0.1-update", "0.2"


class MixedStore(StoreProcesses):
    def __init__(self, directory: pathlib.Path, release: str) -> None:
        super().__init__(directory, snapshot_entries=40, keep_entries=5)
        self.upgraded: set[str] = set()
        self._old_source = directory / "old"
        releases.unpack(release, self._old_source)

    def _command(self, name: str) -> list[str]:
        command = super()._command(name)
        if name in self.upgraded:
            self.configure(name, hash_check_s=0.1)
            return command
        return ["env", "-C", str(self._old_source), sys.executable, *command[1:]]


@pytest.mark.parametrize("release", [BEFORE_PYSYNCOBJ, BEFORE_HASH_CHECKS])
def test_a_rolling_upgrade_under_writes_loses_nothing(tmp_path: pathlib.Path, release: str) -> None:
    """At each stage every member leads once, is killed as leader, and catches up by snapshot."""
    store = MixedStore(tmp_path, release)
    client = StoreClient(store.endpoints, timeout_s=seconds(10))
    acknowledged: set[bytes] = set()

    async def write(writer: int) -> None:
        for number in itertools.count():
            key = b"k/%d/%d" % (writer, number)
            with contextlib.suppress(Unavailable, UnknownOutcome):
                await client.put(key, b"x" * 1000)
                acknowledged.add(key)

    async def leads(name: str) -> bool:
        [status] = [each for each in await client.status() if each.name == name]
        if status.leader != name:
            await client.move_leader(status.member_id)
        return status.leader == name

    async def replace(name: str) -> None:
        await comes_true(lambda: leads(name))
        store.kill(name)
        target = len(acknowledged) + 300
        await comes_true(lambda: len(acknowledged) > target)
        await client.compact((await client.put(b"k/0/0", b"")).revision)
        store.start(name)

    async def have_equal_hashes() -> bool:
        hashes = set()
        for endpoint in store.endpoints:
            async with client.member(endpoint) as member:
                hashes.add(await member.hash_kv())
        return len(hashes) == 1

    async def main() -> None:
        await client.start(system_seams())
        try:
            async with alongside(*map(write, range(3))):
                for upgraded in store.names:
                    store.upgraded.add(upgraded)
                    for name in store.names:
                        await replace(name)
            await comes_true(have_equal_hashes)
            stored = await client.range(b"k/", b"k0")
        finally:
            await client.stop()
        print(f"{len(acknowledged)} acknowledged writes")
        assert acknowledged <= {kv.key for kv in stored.kvs}

    try:
        store.start()
        asyncio.run(main())
        assert store.ended() == []
        assert "state hash check failed" not in store.logs()
        if release == BEFORE_PYSYNCOBJ:
            assert " leads in term " in store.logs(), "no member of the old release has led"
    finally:
        store.stop()
