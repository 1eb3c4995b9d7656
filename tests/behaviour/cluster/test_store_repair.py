"""A member with a corrupt log refuses to start and is repaired from its peers without loss."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import threading
from pathlib import Path
from typing import Any

import pytest
from patience import eventually

from actors.seams import system_seams
from actors.tasks import alongside
from campaigns.workloads import Writer
from cluster.client.config import ClientConfig
from raftstore.client import StoreClient
from raftstore.failures import APPLY_FAILED, CORRUPT
from raftstore.raft import snapshot
from raftstore.raft.folder import mark_corrupt


async def write_until(stop: threading.Event, writer: Writer) -> None:
    async with alongside(writer.run()):
        await asyncio.to_thread(stop.wait)
    await writer.close()


def damage(folder: Path) -> Path:
    """Flip a byte early in the oldest segment of a member's log."""
    segment = sorted((folder / "wal").glob("*.wal"))[0]
    with segment.open("r+b", buffering=0) as file:
        file.seek(300)
        [byte] = os.pread(file.fileno(), 1, 300)
        file.write(bytes([byte ^ 0xFF]))
    return segment


def test_a_member_with_a_damaged_log_is_refused_and_replaced(cluster: Any, namespace: str) -> None:
    victim = next(n for n in ("store-0", "store-1") if n != cluster.leader("store"))
    config = ClientConfig.from_kubeconfig(cluster.kubeconfig)
    writer, stop = Writer(config, system_seams(), namespace), threading.Event()
    writing = threading.Thread(target=lambda: asyncio.run(write_until(stop, writer)))
    writing.start()
    try:
        folder = cluster.folder / "store" / victim
        damage(folder)
        cluster.raykube("kill", victim)
        eventually(lambda: _voters(cluster) == 3 and [*folder.parent.glob("*.replaced-*")])
        assert "not a torn write" in cluster.raykube("logs", victim).stdout
        damage(folder)  # A second corruption this soon is not repaired automatically.
        cluster.raykube("kill", victim)
        said = eventually(lambda: _refusal(cluster, victim), "the damage is told")
        assert f"raykube store replace-member {victim}" in said
        assert victim in cluster.raykube("status").stdout
        done = cluster.raykube("store", "replace-member", victim)
        assert "in sync again" in done.stdout
        assert f"{victim}.replaced-" in done.stdout
        again = cluster.raykube("store", "replace-member", victim)
        assert "nothing to replace" in again.stdout
    finally:
        stop.set()
        writing.join()
    statuses = json.loads(cluster.raykube("store", "status", "-o", "json").stdout)
    assert [status["healthy"] for status in statuses] == [True] * 3
    members = json.loads(cluster.raykube("store", "members", "-o", "json").stdout)
    assert sorted((m["name"], m["learner"]) for m in members) == [
        (f"store-{number}", False) for number in range(3)
    ]
    found = cluster.get("configmaps", "-n", namespace)["items"]
    assert writer.acknowledged
    assert set(writer.acknowledged) <= {item["metadata"]["name"] for item in found}
    eventually(lambda: _hashes(cluster) == 1, "all members hold the same")
    cluster.raykube("kill", victim)
    eventually(lambda: cluster.components()[victim]["ready"], f"{victim} is back")


@pytest.mark.more
def test_a_member_whose_directory_was_wiped_is_replaced(cluster: Any) -> None:
    def member_id() -> str:
        members = json.loads(cluster.raykube("store", "members", "-o", "json").stdout)
        return next(m["id"] for m in members if m["name"] == "store-2" and not m["learner"])

    untouched = cluster.raykube("store", "replace-member", "store-2", "--if-foreign")
    assert "nothing to replace" in untouched.stdout
    before = member_id()
    cluster.raykube("kill", "store-2", "--hold", "1h")
    eventually(lambda: "held down" in cluster.components()["store-2"]["detail"])
    shutil.rmtree(cluster.folder / "store" / "store-2")
    cluster.raykube("kill", "store-2", "--release")
    eventually(lambda: member_id() != before and _hashes(cluster) == 1)


def overflow_revision(folder: Path) -> None:
    """Rewrite a member's snapshot so that it loads, but the next write cannot be applied."""
    disk = system_seams().disk
    loaded = snapshot.load(disk, snapshot.newest(disk, str(folder)))
    configuration, (_, *others) = loaded.head
    head = [configuration, [2**64 - 1, *others]]
    snapshot.SnapshotWriter(disk, str(folder), loaded.position, head).finish()


@pytest.mark.more
@pytest.mark.parametrize(("victim", "code"), [("store-0", CORRUPT), ("store-1", APPLY_FAILED)])
def test_a_member_that_stops_itself_is_replaced(cluster: Any, victim: str, code: str) -> None:
    folder = cluster.folder / "store" / victim
    before = set(folder.parent.glob("*.replaced-*"))
    cluster.raykube("kill", victim, "--hold", "1h")
    eventually(lambda: "held down" in cluster.components()[victim]["detail"])
    if code == CORRUPT:
        mark_corrupt(system_seams().disk, str(folder))
    else:
        overflow_revision(folder)
    cluster.raykube("kill", victim, "--release")
    eventually(lambda: code in cluster.raykube("logs", victim).stdout)
    # If an earlier test had this member replaced, the supervisor first waits for a minute.
    eventually(lambda: set(folder.parent.glob("*.replaced-*")) > before, usual_s=150)
    eventually(lambda: _voters(cluster) == 3 and _hashes(cluster) == 1)


def _voters(cluster: Any) -> int:
    members = json.loads(cluster.raykube("store", "members", "-o", "json").stdout)
    return sum(not member["learner"] for member in members)


def _refusal(cluster: Any, victim: str) -> str:
    detail: str = cluster.components()[victim]["detail"]
    return detail if "CorruptLog" in detail else ""


def _hashes(cluster: Any) -> int:
    """Count the members' distinct state hashes at a revision that all of them have."""
    places = json.loads((cluster.folder / "store-members").read_text())
    pki = cluster.folder / "pki"
    tls = {
        "ca": str(pki / "ca.crt"),
        "cert": str(pki / "store-client.crt"),
        "key": str(pki / "store-client.key"),
    }

    async def ask() -> int:
        endpoints = [cluster.reachable(client) for _, client in places.values()]
        store = StoreClient(endpoints, tls)
        await store.start(system_seams())
        try:
            revision = min(status.revision for status in await store.status())
            hashes = set()
            for endpoint in endpoints:
                async with store.member(endpoint) as member:
                    hashes.add(await member.hash_kv(revision))
            return len(hashes)
        finally:
            await store.stop()

    return asyncio.run(ask())
