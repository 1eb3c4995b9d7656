"""Backups move from a real etcd to our store and back without loss.

`etcdctl` fills and reads both, and its output must be the same for each.
"""

from __future__ import annotations

import json
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import etcd_clusters as clusters
import pytest

pytestmark = pytest.mark.needs("etcd", "etcdctl")
Ctl = Any
Path = pathlib.Path
RAYKUBE = [sys.executable, "-c", "from cluster.cli.main import main; main()"]


@pytest.fixture
def tls(tmp_path: Path) -> dict[str, str]:
    certificates: dict[str, str] = clusters.make_certificates(tmp_path)
    return certificates


@contextmanager
def running(cluster: Any, tls: dict[str, str], *user: str) -> Iterator[Ctl]:
    ctl = clusters.Etcdctl(cluster.endpoints, tls, user)
    try:
        ctl.wait_ready()
        yield ctl
    finally:
        cluster.stop()


def fill(ctl: Ctl) -> None:
    """Write an example of everything that a backup contains, with authentication last."""
    lease = ctl("lease", "grant", "1000").out.split()[1]
    for line in [
        "put a 1", "put a 2", "put b 1", "del b", "put b 2", f"put c x --lease={lease}", "put a 3",
        "del c", f"put d/1 y --lease={lease}", "put gone 1", "put e 0", "del gone", "compaction 9",
        "put big " + "x" * 20_000, "put e 1", "put e 2", "del e",
        "user add root:pw", "user add ann:secret", "user add bob --no-password", "role add r",
        "role grant-permission r readwrite a c", "role grant-permission r read --prefix d/",
        "role grant-permission r write --from-key y", "user grant-role ann r",
        "user grant-role root root", "auth enable",
    ]:  # fmt: skip
        assert ctl(*line.split(" ")).code == 0, line


def picture(ctl: Ctl) -> dict[str, Any]:
    """Return all observable state, without member identities."""

    def revision_of_now() -> int:
        found: int = json.loads(ctl("get", "none", "-w", "json").out)["header"]["revision"]
        return found

    now = revision_of_now()
    versions = {}
    for revision in range(max(1, now - 12), now + 1):
        shown = ctl("get", "", "--from-key", f"--rev={revision}", "-w", "json")
        versions[revision] = json.loads(shown.out)["kvs"] if shown.out else shown.error
    leases = ctl("lease", "list").out
    found = [line for line in leases.splitlines() if re.fullmatch("[0-9a-f]{16}", line)]
    shown = [ctl("lease", "timetolive", lease, "--keys").out for lease in found]
    return {
        "revision": now,
        "versions": versions,
        "leases": [re.sub(r"remaining\(\d+s\)", "remaining", line) for line in shown],
        "users": [ctl("user", "get", user, "--detail").out for user in ("root", "ann", "bob")],
        "role": ctl("role", "get", "r").out,
        "as ann": [
            (ctl(*command, "--user=ann:secret").code)
            for command in (("get", "a"), ("get", "e"), ("get", "d/1"))
        ],
        "wrong password": ctl("get", "a", "--user=ann:wrong").error,
    }


def read_backup(path: Path) -> dict[str, int]:
    done = subprocess.run(
        ["etcdctl", "snapshot", "status", path, "-w", "json"],
        capture_output=True,
        check=True,
        env={"ETCDCTL_API": "3"},
    )
    found: dict[str, int] = json.loads(done.stdout)
    return found


def own_from(folder: Path, tls: dict[str, str], backup: Path, *options: str) -> Any:
    """Start our store with each member restored by `raykube store restore`."""
    folder.mkdir()
    cluster = clusters.OwnCluster(folder, tls, start=False)
    members = [f"--member={name}={address}" for name, address in cluster.processes.peers.items()]
    command = [*RAYKUBE, "store", "restore", str(backup), "--to", str(folder), *members, *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    cluster.processes.start()
    return cluster


def etcd_from(folder: Path, tls: dict[str, str], backup: Path) -> Any:
    """Start a real etcd with each member restored by etcdctl."""
    folder.mkdir()
    return clusters.EtcdCluster(folder, tls, backup)


@pytest.mark.more
def test_an_etcd_backup_round_trips_through_our_store(tmp_path: Path, tls: dict[str, str]) -> None:
    user = ("--user=root:pw",)
    (tmp_path / "first").mkdir()
    with running(clusters.EtcdCluster(tmp_path / "first", tls), tls) as etcd:
        fill(etcd)
        etcd.options = user
        expected = picture(etcd)
        assert etcd("snapshot", "save", str(tmp_path / "1.db"), endpoints=1).code == 0
    with running(own_from(tmp_path / "second", tls, tmp_path / "1.db"), tls, *user) as ours:
        assert picture(ours) == expected
        assert ours("snapshot", "save", str(tmp_path / "2.db"), endpoints=1).code == 0
    first, second = read_backup(tmp_path / "1.db"), read_backup(tmp_path / "2.db")
    assert second["revision"] == first["revision"]
    assert second["totalSize"] == (tmp_path / "2.db").stat().st_size - 32
    with running(etcd_from(tmp_path / "third", tls, tmp_path / "2.db"), tls, *user) as again:
        assert picture(again) == expected
        written = again("put", "more", "1", "-w", "json").out
        assert json.loads(written)["header"]["revision"] == expected["revision"] + 1


def test_a_backup_has_all_writes_and_restored_members_work(
    tmp_path: Path, tls: dict[str, str]
) -> None:
    """Invariant: A backup contains every write that was acknowledged before it, and is published
    atomically after verification.

    Implemented in `cluster/lifecycle/store/store_backup._save`, `backup.saving.save`. See also
    `test_a_failed_backup_keeps_the_previous_one`.

    Invariant: A store restored from a backup, in raykube or in etcd, has the same keys, revisions,
    versions, leases, users and roles.

    Implemented in `backup.records`, `backup.restoring.restore`. See also
    `test_a_restored_backup_is_the_same_state_without_sessions`.
    """
    (tmp_path / "first").mkdir()
    with running(clusters.OwnCluster(tmp_path / "first", tls), tls) as ours:
        for number in range(30):
            assert ours("put", f"k{number:02}", "x" * number * 1000).code == 0
        assert ours("snapshot", "save", str(tmp_path / "1.db"), endpoints=1).code == 0
        expected = json.loads(ours("get", "k", "--prefix", "-w", "json").out)["kvs"]
    with running(etcd_from(tmp_path / "etcd", tls, tmp_path / "1.db"), tls) as etcd:
        shown = json.loads(etcd("get", "k", "--prefix", "-w", "json").out)
        assert shown["kvs"] == expected
    bump = own_from(tmp_path / "second", tls, tmp_path / "1.db", "--bump-revision=1000")
    with running(bump, tls) as restored:
        shown = json.loads(restored("get", "k", "--prefix", "-w", "json").out)
        assert shown["kvs"] == expected
        assert shown["header"]["revision"] == 1031
        assert "required revision has been compacted" in restored("watch", "k", "--rev=40").err
        bump.processes.kill("m0")
        assert restored("put", "after", "1").code == 0
        bump.processes.start("m0")
        restored.wait_ready()
        restored.wait_for_same_data()
