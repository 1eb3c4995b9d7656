"""Replicas of a cluster's directory, and what commands make of them."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors import discovery, files, overrides, replica
from actors.errors import HostUnavailable
from actors.fencing import Term
from actors.placement import Machine
from cluster import compose
from cluster.cli.errors import NOT_READY, STOPPED
from cluster.cli.inspection import status
from cluster.compose import backups, copies, per_host
from cluster.lifecycle import startup, supervisors, timeouts
from cluster.lifecycle.directory import clusters, host_records, spec_file
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import forwarding, host_selection
from cluster.lifecycle.hosts.host_selection import HostRequirement
from cluster.lifecycle.standby import MISSING_S, needs_successor
from cluster.lifecycle.status import problems

A, B, C = (Machine(f"10.0.0.{n}", "", str(n), {}) for n in (1, 2, 3))


@pytest.fixture
def primary() -> compose.ClusterSpec:
    """A cluster as `up` on host A leaves it."""
    cluster = clusters.save(replace(clusters.create("one"), home=A.pin))
    plan = compose.plan(cluster, [A, B, C])
    startup.save(cluster, plan, "auto")
    host_records.remember(cluster.folder, plan, [A, B, C], A)
    supervisors.prepare(cluster, plan)
    return cluster


@pytest.fixture
def standby(primary: compose.ClusterSpec, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The cluster's directory on host B, which commands use from now on."""
    monkeypatch.setenv("RAYKUBE_HOME", str(tmp_path / "b"))
    clusters.folder("one").mkdir(parents=True)
    replica.keep(folder := str(clusters.folder("one")), copies.read(primary.folder))
    return folder


def test_a_replica_is_private_and_replaced_as_a_whole(
    primary: compose.ClusterSpec, standby: str
) -> None:
    assert copies.offer(standby) == (copies.version(primary.folder), False)
    overrides.add(primary.folder, "store-1", {"a": 1})
    os.utime(primary.path(overrides.FILE_NAME), (2**32, 2**32))
    assert copies.version(primary.folder) > copies.version(replica.path(standby))
    replica.keep(standby, copies.read(primary.folder))
    assert copies.read(standby) == copies.read(primary.folder)
    (kept,) = Path(standby).glob(".replica-*")
    assert not [path for path in (kept, *kept.rglob("*")) if path.stat().st_mode & 0o077]


def test_a_failed_update_keeps_the_old_replica(primary: compose.ClusterSpec, standby: str) -> None:
    good = copies.read(primary.folder)
    with pytest.raises(OSError, match="No such file"):
        replica.keep(standby, good._replace(contents={"actors": b"", "a/b/c": b""}))
    assert copies.read(standby) == good
    assert len(list(Path(standby).glob(".replica-*"))) == 1


def test_a_successor_demotes_only_earlier_terms_of_the_same_cluster(
    primary: compose.ClusterSpec, standby: str
) -> None:
    copies.promote(standby, copies.read(standby), B.pin, B.address)
    assert clusters.load("one").home == B.pin
    assert [each.machine for each in host_records.recall(standby) if each.here] == [B]
    assert copies.version(standby) == copies.version(primary.folder)
    term, cluster = replica.begin_term(standby, B.pin), replica.read_term(standby)[1]
    copies.demote(standby, Term(9, B.pin), cluster)
    copies.demote(primary.folder, term, "another cluster of this name")
    copies.demote(primary.folder, Term(0, B.pin), cluster)
    assert copies.is_primary(standby)
    assert spec_file.read(Path(primary.folder)) == primary
    copies.demote(primary.folder, term, cluster)
    assert copies.offer(primary.folder) is None
    assert not host_selection.runs_here(primary.folder, HostRequirement.COPY, is_directed=False)


def test_only_reading_commands_trust_a_replica_and_only_while_it_is_maintained(
    primary: compose.ClusterSpec, standby: str
) -> None:
    def local(folder: str) -> list[HostRequirement]:
        return [
            need
            for need in HostRequirement
            if host_selection.runs_here(folder, need, is_directed=False)
        ]

    assert local(primary.folder) == []  # No supervisor runs here, so it may have moved.
    assert local(standby) == []
    with copies.maintaining(standby):
        assert local(standby) == [HostRequirement.COPY]


def test_ray_address_never_selects_a_private_cluster_of_the_same_name() -> None:
    folder = clusters.create("private").folder
    assert host_selection.runs_here(folder, HostRequirement.END, is_directed=False)
    assert not host_selection.runs_here(folder, HostRequirement.END, is_directed=True)
    assert copies.offer(folder) is None


def entry(kind: str, ready: bool = True, **facts: Any) -> dict[str, Any]:
    return {"kind": kind, "ready": ready, "phase": "running", "host": B.pin, "facts": facts}


HEALTHY = {"supervisor": entry("supervisor")} | {f"store-{n}": entry("store") for n in range(3)}


@pytest.mark.parametrize(
    ("changed", "problem"),
    [
        ({"store-0": entry("store", False), "node-0": entry("node", False)}, ""),
        ({"store-0": entry("store", False), "store-1": entry("store", False)}, "1 of 3 members"),
        ({"standby": entry("standby", False, disk_full=True)}, "disk of 10.0.0.2 is full"),
    ],
)
def test_status_fails_if_the_store_is_down_or_a_disk_is_full(changed: Any, problem: str) -> None:
    found = [text for text, _ in problems(HEALTHY | changed, is_stale=False, disk_full=False)]
    assert [problem in text for text in found] == [True] * bool(problem)


def test_status_does_not_show_old_information_as_ready(
    standby: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails(code: int, text: str) -> None:
        with pytest.raises(LifecycleError, match=text) as failure:
            status.run("one", "table")
        assert failure.value.code == code

    monkeypatch.setattr("cluster.lifecycle.status.STALE_S", 3600.0)
    fails(STOPPED, "is stopped")
    discovery.publish(replica.path(standby), HEALTHY)
    fails(NOT_READY, "state is unknown")
    with copies.maintaining(standby):
        status.run("one", "table")
        assert "yes" in capsys.readouterr().out
        os.utime(Path(replica.path(standby), discovery.FILE_NAME), (0, 0))
        fails(NOT_READY, "state is unknown")
        assert "yes" not in capsys.readouterr().out
        monkeypatch.setattr(files, "FULL_BELOW_BYTES", 1 << 70)
        fails(NOT_READY, "the disk of this host is full")


def test_a_standby_takes_over_only_if_ray_will_not_restart_the_supervisor() -> None:
    assert needs_successor(host_alive=False, registered=True, silent_s=0)
    assert needs_successor(host_alive=True, registered=False, silent_s=MISSING_S)
    assert not needs_successor(host_alive=True, registered=False, silent_s=MISSING_S - 1)
    assert not needs_successor(host_alive=True, registered=True, silent_s=3600)


def test_each_host_of_the_store_has_a_standby_unless_it_is_the_only_one() -> None:
    def names(hosts: list[Machine], **fields: Any) -> list[str]:
        cluster = compose.ClusterSpec("one", "/one", 16, **fields)
        return [spec.name for spec in per_host.actors(cluster, compose.layout(cluster, hosts))]

    assert names([A]) == names([A], home=A.pin) == []
    assert names([A], backup_every_s=60) == ["backup"]
    assert names([A, B], home=B.pin, members=1) == ["standby-10.0.0.1"]
    moved = names([A, B, C], home=A.pin, moved={"store-2": B.pin})
    assert moved == ["standby-10.0.0.1", "standby-10.0.0.2"]


def test_retention_sees_only_the_backups_of_its_own_cluster_and_host() -> None:
    series = backups.Series("one", "10.0.0.1")
    others = [backups.Series(*each).name(5) for each in (("one", ""), ("one-b", "10.0.0.1"))]
    names = [series.name(20), series.name(10), series.name(30) + ".part", "one.db", *others]
    assert series.times(names) == [10, 20]
    assert backups.wait_s([], 60, 30) == backups.wait_s([10], 60, 500) == 0
    assert backups.wait_s([10, 20, 9000], 60, 30) == 50


def test_files_of_a_forwarded_command_arrive_only_when_it_has_ended(tmp_path: Path) -> None:
    target = str(tmp_path / "out.db")
    names = forwarding.remote_names({"a/out.db": True, target: False})
    words = forwarding.renamed(["run", "a/out.db", f"--report={target}"], names)
    assert words == ["run", "out.db", "--report=1-out.db"]
    outputs = {"1-out.db": target}
    sent = [("1-out.db", b"a"), ("1-out.db", b"b"), ("1-out.db.keys", b"k"), ("stray", b"x")]
    with pytest.raises(Exception, match="without an exit code"):
        forwarding.receive(iter(sent), outputs)
    assert not list(tmp_path.iterdir())
    assert forwarding.receive(iter([*sent, (forwarding.EXIT, b"5")]), outputs) == 5
    found = {path.name: path.read_bytes() for path in tmp_path.iterdir()}
    assert found == {"out.db": b"ab", "out.db.keys": b"k"}


def test_a_call_that_never_returns_is_abandoned(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(timeouts, "abandoned", type(timeouts.abandoned)())
    with pytest.raises(HostUnavailable, match="the call timed out"):
        timeouts.within(0.01, "the call", timeouts.abandoned.wait)
    assert timeouts.abandoned.is_set()
