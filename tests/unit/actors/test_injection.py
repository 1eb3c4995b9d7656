"""Faults injected into a running component take effect at once and expire by themselves."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest
from local_host import LocalActor
from patience import eventually, seconds

from actors.component import ActorSpec
from actors.errors import ActorError
from actors.injection import Injection
from actors.injection.inject import EVIDENCE, HEAL, inject
from actors.injection.links import LinkRule
from actors.seams import Seams, system_seams
from actors.seams.disk import File

LONG_S = 3600.0


@pytest.fixture
def seams() -> Seams:
    return system_seams()


class Echo(asyncio.Protocol):
    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.transport.write(data)


class Heard(asyncio.Protocol):
    def __init__(self) -> None:
        self.data: asyncio.Queue[bytes] = asyncio.Queue()
        self.lost = asyncio.Event()

    def data_received(self, data: bytes) -> None:
        self.data.put_nowait(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost.set()


def write(file: File) -> None:
    file.write_at(0, b"x")
    file.sync()


async def heal(seams: Seams) -> None:
    await inject(seams, Injection(HEAL, {}, 0))


def test_a_partition_closes_connections_and_delays_new_ones_until_it_heals(seams: Seams) -> None:
    async def play() -> None:
        listener = await seams.network.listen("127.0.0.1", 0, Echo)
        _, first = await seams.network.connect("127.0.0.1", listener.port, Heard)
        settings = {"cut": True, "to": [f"127.0.0.1:{listener.port}"]}
        await inject(seams, Injection("links", settings, LONG_S))
        await first.lost.wait()
        again = asyncio.ensure_future(seams.network.connect("127.0.0.1", listener.port, Heard))
        await asyncio.sleep(0)
        assert not again.done()
        await heal(seams)
        transport, second = await again
        transport.write(b"hello")
        assert await second.data.get() == b"hello"
        transport.close()
        await listener.close()

    asyncio.run(play())


def test_a_slow_link_delivers_everything_late_and_in_order(seams: Seams) -> None:
    """Invariant: A slow link loses and reorders nothing.

    Implemented in `links.Lane`.
    """

    async def play() -> None:
        listener = await seams.network.listen("127.0.0.1", 0, Echo)
        settings = {"delay_s": 0.05, "jitter_s": 0.05, "to": [f"127.0.0.1:{listener.port}"]}
        await inject(seams, Injection("links", settings, LONG_S))
        transport, heard = await seams.network.connect("127.0.0.1", listener.port, Heard)
        begun_s = time.monotonic()
        for number in range(20):
            transport.write(b"%02d" % number)
        found = b""
        while len(found) < 40:
            found += await heard.data.get()
        assert found == b"".join(b"%02d" % number for number in range(20))
        assert time.monotonic() - begun_s >= 0.1  # there and back
        transport.close()
        await heal(seams)
        await listener.close()

    asyncio.run(play())


def test_writes_on_a_bandwidth_limited_link_are_queued_in_order() -> None:
    rule = LinkRule(frozenset(), {}, bytes_per_s=100)
    assert [rule.queue(50, "out", now_s=0) for _ in range(3)] == [0.5, 1.0, 1.5]
    assert rule.queue(50, "in", now_s=0) == 0.5
    assert rule.queue(50, "out", now_s=10) == 0.5


def test_data_queued_on_a_limited_link_arrives_when_the_fault_ends(seams: Seams) -> None:
    async def play() -> None:
        listener = await seams.network.listen("127.0.0.1", 0, Echo)
        settings = {"bytes_per_s": 1 / LONG_S, "to": [f"127.0.0.1:{listener.port}"]}
        await inject(seams, Injection("links", settings, LONG_S))
        transport, heard = await seams.network.connect("127.0.0.1", listener.port, Heard)
        transport.write(b"hello")
        assert transport.get_write_buffer_size() == 5
        await heal(seams)
        assert await heard.data.get() == b"hello"
        transport.close()
        await listener.close()

    asyncio.run(play())


def test_a_fault_ends_by_itself(seams: Seams) -> None:
    """Invariant: A fault in a running component expires automatically, even if its injector dies.

    Implemented in `injection.inject.inject`.
    """

    async def play() -> None:
        await inject(seams, Injection("clock", {"ahead_s": 3600}, 0.01))
        assert seams.clock.wall() > time.time() + 3000
        while seams.clock.wall() > time.time() + 3000:
            await asyncio.sleep(0.01)

    asyncio.run(play())


def test_a_fast_clock_drifts_further_ahead_over_time(seams: Seams) -> None:
    async def play() -> None:
        await inject(seams, Injection("clock", {"ahead_s": 0, "drift": 0.5}, LONG_S))
        while seams.clock.wall() < time.time() + 0.02:
            await asyncio.sleep(0.01)
        await inject(seams, Injection(HEAL, {}, 0))
        assert seams.clock.wall() < time.time() + 0.01

    asyncio.run(play())


@pytest.mark.parametrize(
    ("settings", "number"), [({"full": True}, errno.ENOSPC), ({"failing": True}, errno.EIO)]
)
def test_disk_faults_raise_realistic_errors(
    seams: Seams, tmp_path: Path, settings: dict[str, Any], number: int
) -> None:
    async def play() -> None:
        file = seams.disk.open(str(tmp_path / "log"), create=True)
        await inject(seams, Injection("disk", settings, LONG_S))
        with pytest.raises(OSError, match=os.strerror(number)):
            write(file)
        await heal(seams)
        write(file)
        file.close()

    asyncio.run(play())


WRITING = """
import asyncio, sys
from actors.injection import Injection
from actors.injection.inject import HEAL, inject
from actors.seams import system_seams

async def play():
    seams, kind = system_seams(), sys.argv[2]
    file = seams.disk.open(sys.argv[1], create=True)
    await inject(seams, Injection("disk", {kind: True}, 30))
    file.write_at(100, b"x" * 300)
    file.write_at(400, b"y" * 2000)
    await inject(seams, Injection(HEAL, {}, 0))

asyncio.run(play())
"""
WRITTEN = bytes(100) + b"x" * 300 + b"y" * 2000


def damaged(path: Path, kind: str) -> bytes:
    """Return the file left by a writing process that this fault killed."""
    done = subprocess.run([sys.executable, "-c", WRITING, str(path), kind], capture_output=True)
    assert done.returncode == -signal.SIGKILL, done.stderr
    return path.read_bytes()


def test_a_torn_write_leaves_out_whole_sectors_and_nothing_is_written_after_it(
    tmp_path: Path,
) -> None:
    found = damaged(tmp_path / "log", "torn").ljust(len(WRITTEN), b"\0")
    assert found[:400] == WRITTEN[:400]  # lies in one sector
    sectors = [slice(max(400, at), at + 512) for at in range(0, len(WRITTEN), 512)]
    whole = [found[sector] == WRITTEN[sector] for sector in sectors]
    assert {True, False} == {*whole}
    missing = [found[s] for s, is_whole in zip(sectors, whole, strict=True) if not is_whole]
    assert not any(map(any, missing))


def test_a_corrupting_disk_flips_one_bit_in_every_write(tmp_path: Path) -> None:
    found = damaged(tmp_path / "log", "flipped_bits")
    wrong = [(one ^ other).bit_count() for one, other in zip(found, WRITTEN, strict=True)]
    assert (sum(wrong[100:400]), sum(wrong[400:])) == (1, 1)


IMPORTANT = """
import asyncio, os
from actors.injection import Injection
from actors.injection.inject import inject
from actors.seams import system_seams

async def play():
    os.setpriority(os.PRIO_PROCESS, 0, -10)
    await inject(system_seams(), Injection("cpu", {"processes": 1}, 30))

asyncio.run(play())
"""


TELLING = """#!/bin/sh
case "$2" in *while*) nice > {} ;; *) exec /bin/sh "$@" ;; esac
"""
"""Prints its priority instead of using CPU."""


@pytest.mark.needs("priorities")
def test_busy_processes_do_not_have_the_priority_of_the_control_plane(tmp_path: Path) -> None:
    """Invariant: An experiment's CPU stress processes have no priority over the cluster's nodes.

    Implemented in `injection.process_faults._beside`.
    """
    told, shell = tmp_path / "told", tmp_path / "sh"
    shell.write_text(TELLING.format(told))
    shell.chmod(0o755)
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    subprocess.run([sys.executable, "-c", IMPORTANT], env=environment, check=True)
    eventually(lambda: told.read_text() == "0\n")


FULL = """
import asyncio, socket
from actors.injection import Injection
from actors.injection.inject import HEAL, inject
from actors.seams import system_seams

async def play():
    await inject(system_seams(), Injection("descriptors", {}, 30))
    try:
        socket.socket()
    except OSError as error:
        print(error.strerror)
    await inject(system_seams(), Injection(HEAL, {}, 0))
    socket.socket().close()

asyncio.run(play())
"""


def test_a_process_without_free_descriptors_opens_nothing_until_the_fault_is_over() -> None:
    done = subprocess.run([sys.executable, "-c", FULL], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "Too many open files\n"), done.stderr


def test_an_unknown_fault_is_rejected_with_the_valid_names() -> None:
    async def play() -> None:
        actor = LocalActor(ActorSpec("a", "store", ()), system_seams())
        with pytest.raises(ActorError, match="available faults: clock, cpu, descriptors, disk, "):
            await actor.inject(Injection("flood", {}, 1.0))

    asyncio.run(play())


PAUSED = """
import asyncio, json, time
from actors.injection import Injection
from actors.injection.inject import EVIDENCE, inject
from actors.seams import system_seams

async def play():
    await inject(system_seams(), Injection("pause", {}, 1.0, "run/1"))
    gap_s, last_s = 0.0, time.monotonic()
    while gap_s < 1.0:
        await asyncio.sleep(0.01)
        gap_s, last_s = time.monotonic() - last_s, time.monotonic()
    print(json.dumps(await inject(system_seams(), Injection(EVIDENCE, id="run/"))))

asyncio.run(play())
"""


def test_a_paused_process_does_not_run_and_reports_that_as_evidence() -> None:
    done = subprocess.run([sys.executable, "-c", PAUSED], capture_output=True, timeout=seconds())
    assert [*json.loads(done.stdout)["run/1"]] == ["seconds without running"]


def test_a_run_ends_and_reads_only_its_own_faults_and_a_dry_run_changes_nothing(
    seams: Seams,
) -> None:
    async def play() -> None:
        await inject(seams, Injection("clock", {"ahead_s": 9000}, LONG_S, "dry/1", dry_run=True))
        assert seams.clock.wall() < time.time() + 4000
        await inject(seams, Injection("clock", {"ahead_s": 9000}, LONG_S, "theirs/1"))
        assert await inject(seams, Injection(HEAL, id="mine/")) == {}
        assert seams.clock.wall() > time.time() + 4000
        assert [*await inject(seams, Injection(HEAL, id="theirs/"))] == ["theirs/1"]
        assert seams.clock.wall() < time.time() + 4000

    asyncio.run(play())


@pytest.mark.parametrize(
    ("fault", "settings", "effect", "least"),
    [
        ("cpu", {"processes": 1}, "CPU seconds used", 0.05),
        ("memory", {"bytes": 1 << 26}, "MiB held", 64),
    ],
)
def test_processes_next_to_a_component_use_its_host_until_the_fault_is_ended(
    seams: Seams, fault: str, settings: dict[str, int], effect: str, least: float
) -> None:
    async def play() -> None:
        await inject(seams, Injection(fault, settings, 120.0, fault))
        try:
            async with asyncio.timeout(seconds()):
                while (await inject(seams, Injection(EVIDENCE, id=fault)))[fault][effect] < least:
                    await asyncio.sleep(0.05)
        finally:
            await heal(seams)

    asyncio.run(play())
