"""The cleanup of a host stops pods before it removes files, and spares what is not its own."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from patience import seconds

from actors import replica
from cluster.compose import copies
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.hosts import host_cleanup
from cluster.lifecycle.hosts.host_cleanup import GRACE_S


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> list[tuple[object, ...]]:
    """Record what happens to the nodes. Only the node `apart` has namespaces of its own."""
    steps: list[tuple[object, ...]] = []

    def call_inside(data_dir: str, function: str, _data_dir: str, *arguments: float) -> None:
        if Path(data_dir).name == "stuck":
            raise OSError("a process does not exit")
        steps.append((function.rpartition(":")[2], Path(data_dir).name, *arguments))

    def terminate(data_dirs: list[str], grace_s: float) -> None:
        steps.append(("terminate", *map(os.path.basename, data_dirs), grace_s))

    def stop_namespaces(data_dir: str) -> None:
        steps.append(("leave", Path(data_dir).name))

    def remove_container_files(folder: str) -> None:
        steps.append(("remove files", Path(folder).name))

    monkeypatch.setattr(host_cleanup.node, "call_inside", call_inside)
    monkeypatch.setattr(host_cleanup.node, "stop_namespaces", stop_namespaces)
    monkeypatch.setattr(host_cleanup.killing, "terminate", terminate)
    monkeypatch.setattr(host_cleanup.namespaces, "read", lambda path: path.name == "apart")
    monkeypatch.setattr(host_cleanup.namespaces, "remove_container_files", remove_container_files)
    return steps


def directory_with(*paths: str) -> str:
    for path in paths:
        (clusters.folder("one") / path).mkdir(parents=True)
    return str(clusters.folder("one"))


def test_every_pod_gets_one_grace_period_when_its_cluster_stops(steps: list[object]) -> None:
    folder = directory_with("nodes/apart", "nodes/node-0")
    host_cleanup.halt_pods(folder, ["apart", "node-0"])
    assert steps == [
        ("halt", "apart", GRACE_S),
        ("leave", "apart"),
        ("terminate", "node-0", GRACE_S),
        ("halt", "node-0", 0),
        ("leave", "node-0"),
    ]


@pytest.mark.parametrize("nodes", [None, ["node-0", "never-started"]])
def test_a_directory_is_removed_after_its_pods(
    steps: list[object], nodes: list[str] | None
) -> None:
    clusters.create_home()
    folder = directory_with("nodes/node-0")
    host_cleanup.remove_cluster(folder, nodes)
    assert steps == [("reap", "node-0"), ("leave", "node-0"), ("remove files", "one")]
    assert not clusters.home().exists()
    host_cleanup.remove_cluster(folder, nodes)


@pytest.mark.usefixtures("steps")
def test_a_directory_stays_while_its_pods_may_run() -> None:
    folder = directory_with("nodes/stuck")
    with pytest.raises(OSError, match="pods of stuck may still run: a process does not exit"):
        host_cleanup.remove_cluster(folder, ["stuck"])
    assert os.listdir(folder) == ["nodes"]


@pytest.mark.usefixtures("steps")
def test_a_host_that_shares_the_home_directory_does_not_remove_the_cluster() -> None:
    host_cleanup.remove_cluster(clusters.create("one").folder, [])
    assert clusters.names() == ["one"]


@pytest.mark.parametrize(("other", "is_kept"), [("store/store-1", True), ("logs", False)])
def test_the_removal_of_a_node_keeps_the_data_of_a_store_member(
    steps: list[object], other: str, is_kept: bool
) -> None:
    folder = directory_with("nodes/node-0", other)
    host_cleanup.remove_nodes(folder, ["node-0"])
    assert ("reap", "node-0") in steps
    assert Path(folder, other).exists() == is_kept


def test_a_cluster_does_not_move_into_a_directory_with_other_files() -> None:
    folder = directory_with("thesis")
    host_cleanup.check_free(folder, "ours")
    Path(folder, "thesis/draft.txt").touch()
    with pytest.raises(FileExistsError, match="is not a cluster's directory"):
        host_cleanup.check_free(folder, "ours")


@pytest.mark.parametrize("is_replica", [False, True])
def test_a_cluster_does_not_overwrite_another_of_its_name(tmp_path: Path, is_replica: bool) -> None:
    folder = clusters.create("one").folder
    replica.begin_term(folder, "address=10.0.0.1")
    _, cluster_id = replica.read_term(folder)
    if is_replica:
        copy = copies.read(folder)
        folder = str(tmp_path / "standby")
        os.mkdir(folder)
        replica.keep(folder, copy)
        Path(folder, copies.LOCK).touch()
    host_cleanup.check_free(folder, cluster_id)
    with pytest.raises(FileExistsError, match="has another cluster of this name"):
        host_cleanup.check_free(folder, "another")


@pytest.fixture
def processes() -> Iterator[list[subprocess.Popen[bytes]]]:
    processes: list[subprocess.Popen[bytes]] = []
    yield processes
    for process in processes:
        process.kill()
        process.wait()


def test_only_actors_that_write_this_clusters_logs_are_killed(
    processes: list[subprocess.Popen[bytes]], tmp_path: Path
) -> None:
    for title, cluster in (("ray::ActorShell", "a"), ("ray::ActorShell", "b"), ("tail", "a")):
        logs = tmp_path / cluster / "logs"
        logs.mkdir(parents=True, exist_ok=True)
        with (logs / "node-0.log").open("ab") as log:
            # With this title, Python cannot find its library by itself.
            environment = os.environ | {"PYTHONHOME": sys.base_prefix}
            command = [title, "-S", "-c", "import time; time.sleep(600)"]
            processes.append(
                subprocess.Popen(command, executable=sys.executable, stdout=log, env=environment)
            )
    host_cleanup.kill_actors(str(tmp_path / "a"))
    for process in processes:
        process.terminate()
    signals = [-process.wait(seconds()) for process in processes]
    assert signals == [signal.SIGKILL, signal.SIGTERM, signal.SIGTERM]
