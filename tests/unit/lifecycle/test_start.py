"""A cluster directory across restarts: format, keys, hosts and spec."""

from __future__ import annotations

import configparser
import json
import os
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from actors import control, discovery, files, ports
from actors.placement import Machine
from cluster import compose
from cluster.cli.errors import STOPPED, USAGE
from cluster.cli.inspection import status
from cluster.cli.lifecycle import systemd_unit
from cluster.lifecycle import start
from cluster.lifecycle.directory import client_files, clusters, host_records, key_files, state
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import shared_home

ONE, TWO = Machine("10.1.0.1", "", "1", {}), Machine("10.1.0.2", "", "2", {})


def saved(cluster: compose.ClusterSpec, **more: object) -> None:
    path = Path(cluster.path("cluster.json"))
    path.write_text(json.dumps(json.loads(path.read_text()) | more))


def test_a_newer_directory_format_is_rejected_with_the_required_version() -> None:
    cluster = clusters.create("one")
    saved(cluster, format=99, written_by="7.8.9")
    with pytest.raises(LifecycleError, match=r"written by raykube 7\.8\.9") as refused:
        clusters.load("one")
    assert "install raykube 7.8.9" in refused.value.hint


def test_a_setting_that_this_version_does_not_know_is_not_dropped() -> None:
    cluster = clusters.create("one")
    saved(cluster, written_by="7.8.9", invented=True)
    with pytest.raises(LifecycleError, match="invented"):
        clusters.load("one")


def test_a_moved_cluster_directory_is_relocated(home: Path) -> None:
    clusters.create("one")
    (home / "one").rename(home / "moved")
    cluster = clusters.load("moved")
    assert cluster.folder == str(home / "moved")
    record = home / "moved" / "nodes" / "node-0" / "pods" / "1" / "mounted" / "data.json"
    record.parent.mkdir(parents=True)
    former = str(home / "one")
    record.write_text(json.dumps({"path": f"{former}/nodes", "other": f"{former}-2", "size": 1}))
    start.relocate_pod_records(cluster)
    found = json.loads(record.read_text())
    assert found == {"path": f"{cluster.folder}/nodes", "other": f"{former}-2", "size": 1}


def test_keys_are_the_same_after_a_start_and_only_the_owner_can_read_them() -> None:
    cluster = clusters.create("one")
    keys = compose.new_keys("one")
    key_files.write(cluster, keys)
    assert key_files.read(cluster, []) == keys
    for path in Path(cluster.path("pki")).iterdir():
        assert path.stat().st_mode & 0o077 == 0, path


def test_a_missing_key_is_named_before_anything_is_started() -> None:
    cluster = clusters.create("one")
    key_files.write(cluster, compose.new_keys("one"))
    Path(cluster.path("pki", "encryption.yaml")).unlink()
    with pytest.raises(LifecycleError, match=r"encryption\.yaml of cluster one"):
        key_files.read(cluster, [])


def test_components_return_to_the_hosts_of_their_disks_despite_new_ray_ids() -> None:
    """Invariant: Store members restart on the hosts that have their disks.

    Implemented in `directory.host_records.return_to`.
    """
    cluster = clusters.create("one")
    plan = compose.plan(cluster, [ONE, TWO])
    host_records.remember(cluster.folder, plan, [ONE, TWO], ONE)
    again = [replace(TWO, node_id="8"), Machine("10.1.0.3", "", "3", {}), replace(ONE, node_id="9")]
    known = host_records.recall(cluster.folder)
    assert host_records.return_to(known, again) == [again[2], again[0]]
    assert [each.here for each in known] == [True, False]


def test_a_cluster_starts_without_a_host_unless_it_has_the_store_majority() -> None:
    cluster = clusters.create("one", api_servers=2)
    plan = compose.plan(cluster, [ONE, TWO])
    host_records.remember(cluster.folder, plan, [ONE, TWO], ONE)
    used = host_records.return_to(host_records.recall(cluster.folder), [ONE])
    assert [machine.away for machine in used] == [False, True]
    without = compose.plan(cluster, used)
    host_records.check(without.layout)
    assert [one.address for one in without.layout.members] == [
        ONE.address,
        TWO.address,
        ONE.address,
    ]
    assert {one.address for one in without.layout.api_servers} == {ONE.address}
    used = host_records.return_to(host_records.recall(cluster.folder), [TWO])
    with pytest.raises(LifecycleError, match=ONE.address) as refused:
        host_records.check(compose.layout(cluster, used))
    assert "ray start" in refused.value.hint


@pytest.mark.parametrize("wanted", [{"members": 5}, {"nodes": 1}, {"runtime": "docker"}])
def test_start_rejects_fixed_setting_changes_and_fewer_nodes(
    wanted: dict[str, object],
) -> None:
    cluster = clusters.create("one", members=3, nodes=3)
    with pytest.raises(LifecycleError, match="was created with") as refused:
        start.changed(cluster, wanted)
    assert refused.value.code == USAGE
    assert start.changed(cluster, {"nodes": 4}).nodes == 4


def test_status_reports_a_dead_cluster_despite_stale_published_state(
    capsys: pytest.CaptureFixture[str],
) -> None:
    cluster = clusters.create("one")
    entry = {"kind": "store", "ready": True, "phase": "running", "pid": 1, "detail": "leads"}
    discovery.publish(cluster.folder, {"store-0": entry})
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(control.socket_path(cluster.folder))
    assert state.of(cluster) is state.State.STOPPED
    with pytest.raises(LifecycleError, match="is stopped") as refused:
        status.run("one", "table")
    assert refused.value.code == STOPPED
    assert "raykube start --name one" in refused.value.hint
    assert "running" not in capsys.readouterr().out


def test_a_unit_for_systemd_starts_and_stops_the_cluster_in_its_own_home(
    home: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    clusters.create("one")
    systemd_unit.run("one")
    printed = capsys.readouterr().out
    settings = configparser.ConfigParser(interpolation=None, strict=False)
    settings.optionxform = str  # type: ignore[assignment,method-assign]
    settings.read_string(printed)
    assert f'"RAYKUBE_HOME={home}"' in settings["Service"]["Environment"]
    assert settings["Service"]["ExecStart"].endswith("cluster.cli start --name one --wait 0")
    assert settings["Service"]["ExecStop"].endswith("cluster.cli stop --name one")


def test_only_a_new_ray_cluster_that_lacks_a_host_moves_a_cluster() -> None:
    restarted = [replace(ONE, node_id="8"), replace(TWO, node_id="9")]
    assert not shared_home.have_changed([ONE, TWO], restarted)
    assert not shared_home.have_changed([ONE, TWO], [ONE])
    assert shared_home.have_changed([ONE, TWO], restarted[:1])


def test_nodes_that_joined_later_keep_their_names_when_a_cluster_moves() -> None:
    cluster = clusters.create("one", nodes=2, removed_nodes=[1])
    moved = shared_home.with_nodes(cluster, ["node-1", "node-5"])
    assert moved.node_names == ["node-0", "node-1", "node-2", "node-5"]


@pytest.mark.parametrize("nodes", [1, 2])
def test_a_directory_is_idle_only_if_it_is_shared_and_unlocked(nodes: int) -> None:
    cluster = clusters.create("one", members=1, nodes=nodes, home=ONE.pin)
    plan = compose.plan(cluster, [ONE, TWO])
    host_records.remember(cluster.folder, plan, [ONE, TWO], ONE)
    client_files.save_addresses(cluster, plan)
    assert not shared_home.is_idle(cluster)
    ports.reserve(cluster.folder, TWO.address, {})
    lock = files.share_lock(Path(cluster.path(control.LOCK)))
    assert not shared_home.is_idle(cluster)
    os.close(lock)
    assert shared_home.is_idle(cluster)
