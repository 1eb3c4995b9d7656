"""A new head starts the store only from what no late host can improve on."""

import json
import shutil
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from actors.errors import HostUnavailable, JoinRefused
from actors.hosts import ray as ray_host
from actors.placement import Machine
from cluster import compose
from cluster.compose import backups, copies
from cluster.lifecycle import startup, supervisors
from cluster.lifecycle.directory import clusters, host_records
from cluster.lifecycle.errors import LifecycleError, NotReady
from cluster.lifecycle.hosts import new_head
from cluster.lifecycle.hosts.new_head import Remains, judge
from cluster.lifecycle.progress import Event, Progress


@pytest.mark.parametrize(
    ("members", "live", "here", "expected"),
    [
        ("123", "423", [], Remains.STOPPED),
        ("123", "12", ["store-0"], Remains.STOPPED),
        ("123", "12", [], None),
        ("23", "12", [], None),
        ("123", "1", ["store-0", "store-1"], None),
        ("121", "12", [], Remains.MINORITY),
        ("121", "42", [], Remains.MINORITY),
        ("111", "4", ["store-0", "store-1", "store-2"], Remains.STOPPED),
    ],
)
def test_a_store_is_rebuilt_only_if_the_former_head_had_all_missing_members(
    members: str, live: str, here: list[str], expected: Remains | None
) -> None:
    head = Machine(live[0], "", live[0], {"node:__internal_head__": 1})
    hosts = [head, *(Machine(each, "", each, {}) for each in live[1:])]
    addresses = {f"store-{index}": address for index, address in enumerate(members)}
    assert judge(addresses, "1", head, hosts, here) is expected


def test_the_newest_backup_is_this_clusters_and_complete(tmp_path: Path) -> None:
    assert backups.newest(str(tmp_path / "missing"), "a") is None
    expected = "a-20260102T000000Z-10.0.0.2.db"
    others = "a-20260101T000000Z.db", "a-b-20260103T000000Z.db", "a-20260104T000000Z.db.part"
    for name in (expected, *others):
        (tmp_path / name).touch()
    assert backups.newest(str(tmp_path), "a") == str(tmp_path / expected)


HEAD = Machine("10.0.0.1", "", "1", {"node:__internal_head__": 1})
SECOND, THIRD = (Machine(f"10.0.0.{n}", "", str(n), {}) for n in (2, 3))
ALL_HOSTS = [HEAD, SECOND, THIRD]


@pytest.fixture
def ray(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> mock.Mock:
    """A Ray cluster whose head has an empty disk. The second host has the cluster's files."""
    cluster = clusters.save(replace(clusters.create("one"), home=SECOND.pin))
    plan = compose.plan(cluster, ALL_HOSTS)
    startup.save(cluster, plan, "former:6379")
    host_records.remember(cluster.folder, plan, ALL_HOSTS, SECOND)
    supervisors.prepare(cluster, plan)
    copy = copies.read(cluster.folder)
    monkeypatch.setenv("RAYKUBE_HOME", str(tmp_path / "new-head"))
    monkeypatch.setattr(new_head, "_POLL_S", 0)
    ray = mock.Mock()
    ray.is_running.return_value = False
    ray.own_machine.return_value = HEAD
    ray.schedulable_machines.return_value = ALL_HOSTS
    ray.ask.return_value = copy
    ray.newest_copy.return_value = SECOND, copy.version, True
    for name in ("connect", "disconnect", "is_running", "ask"):
        monkeypatch.setattr(ray_host, name, getattr(ray, name))
    for name in ("machines", "own_machine", "schedulable_machines"):
        monkeypatch.setattr(ray_host, name, getattr(ray, name))
    monkeypatch.setattr(supervisors, "newest_copy", ray.newest_copy)
    return ray


def find(min_hosts: int, *, may_wait: bool, warnings: list[str] | None = None) -> Remains:
    def listen(event: Event) -> None:
        if warnings is not None and event.kind == "warning":
            warnings.append(event.text)

    wait_s = 3600 if may_wait else 1e-9
    return new_head.find("one", "new:6379", min_hosts, wait_s, Progress(listen))


def test_a_new_head_waits_for_its_hosts_and_takes_the_newest_copy(ray: mock.Mock) -> None:
    ray.connect.side_effect = [HostUnavailable("Ray is starting"), None]
    ray.schedulable_machines.side_effect = [[HEAD], [HEAD, SECOND], ALL_HOSTS]
    warnings: list[str] = []
    assert find(3, may_wait=True, warnings=warnings) is Remains.STOPPED
    cluster = clusters.load("one")
    assert (cluster.home, startup.ray_address_of(cluster)) == (HEAD.pin, "new:6379")
    assert warnings == []
    ray.newest_copy.assert_called_once_with(cluster.folder, ALL_HOSTS, HEAD, complete=True)
    ray.disconnect.assert_called_once()
    shutil.rmtree(cluster.folder)
    clusters.remove_home_if_unused(clusters.home())
    assert not clusters.home().exists(), "`down` removes a home that raykube has created"


def test_a_new_head_waits_for_a_majority_of_the_store(ray: mock.Mock) -> None:
    ray.schedulable_machines.side_effect = [[HEAD, SECOND], ALL_HOSTS]
    assert find(2, may_wait=True) is Remains.STOPPED
    assert ray.newest_copy.call_count == 2


def test_after_its_wait_a_new_head_tries_without_the_missing_hosts(ray: mock.Mock) -> None:
    ray.schedulable_machines.return_value = [HEAD, SECOND]
    warnings: list[str] = []
    assert find(3, may_wait=False, warnings=warnings) is Remains.STOPPED
    assert warnings == ["only 2 of 3 hosts have joined Ray: trying without the rest"]


def test_a_cluster_counts_as_absent_only_when_all_hosts_have_joined(ray: mock.Mock) -> None:
    ray.newest_copy.return_value = None
    assert find(3, may_wait=False) is Remains.NOTHING
    with pytest.raises(NotReady, match="the others may have cluster one"):
        find(4, may_wait=False)


def test_a_running_cluster_is_left_alone(ray: mock.Mock) -> None:
    ray.is_running.return_value = True
    assert find(3, may_wait=False) is Remains.RUNNING
    assert clusters.names() == []


@pytest.mark.parametrize("is_primary", [True, False])
def test_the_heads_own_copy_is_written_only_if_it_is_a_replica(
    ray: mock.Mock, is_primary: bool
) -> None:
    ray.newest_copy.return_value = HEAD, None, is_primary
    find(3, may_wait=False)
    assert copies.is_primary(str(clusters.folder("one"))) != is_primary


@pytest.mark.usefixtures("ray")
def test_a_new_head_does_not_overwrite_another_cluster() -> None:
    other = clusters.create("one")
    with pytest.raises(FileExistsError):
        find(3, may_wait=False)
    assert clusters.load("one") == other


@pytest.mark.parametrize(
    ("error", "may_wait"), [(JoinRefused("wrong token"), True), (HostUnavailable("no Ray"), False)]
)
def test_a_new_head_gives_up_if_waiting_cannot_help(
    ray: mock.Mock, error: Exception, may_wait: bool
) -> None:
    ray.connect.side_effect = [error, None]
    with pytest.raises(LifecycleError, match=str(error)):
        find(3, may_wait=may_wait)


def test_a_minority_is_reported_if_the_former_head_had_most_members(ray: mock.Mock) -> None:
    members = {f"store-{n}": [f"10.0.0.{host}:2380", ""] for n, host in enumerate((9, 9, 2))}
    contents = ray.ask.return_value.contents | {
        "store-members": json.dumps(members).encode(),
        "ray-head": b"10.0.0.9:6379",
    }
    ray.ask.return_value = ray.ask.return_value._replace(contents=contents)
    assert find(3, may_wait=False) is Remains.MINORITY
