"""A recovery stops a running cluster only if that helps, and loses no data that can be saved."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from unittest import mock

import pytest

from cluster.compose.store_access import AUX, MAIN, StoreGroup
from cluster.lifecycle import intents, recover
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.directory.state import State
from cluster.lifecycle.errors import InvalidRequest, NotReady, StoreLost, UnfinishedOperation
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress


@dataclass
class Cluster:
    """A cluster with two stores, whose state a test sets."""

    folder: str
    state: State = State.RUNNING
    serving: list[StoreGroup] = field(default_factory=list)
    lost: list[StoreGroup] = field(default_factory=list)
    operations: mock.Mock = field(default_factory=mock.Mock)

    @property
    def steps(self) -> list[str]:
        return [name for name, _, _ in self.operations.mock_calls]


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    @contextlib.contextmanager
    def reaching(_cluster: object) -> Iterator[None]:
        yield

    cluster = Cluster(clusters.create("one", aux_store=["events"]).folder)
    monkeypatch.setattr(recover.state, "of", lambda _: cluster.state)
    monkeypatch.setattr(recover.store_client, "has_quorum", lambda _, g: g in cluster.serving)
    monkeypatch.setattr(recover.ray_access, "reaching", reaching)
    monkeypatch.setattr(recover.store_directories, "adopt_ids", lambda spec, _: spec)
    monkeypatch.setattr(recover.store_recovery, "lost_stores", lambda *_: cluster.lost)
    monkeypatch.setattr(recover.shutdown, "stop", cluster.operations.stop)
    monkeypatch.setattr(recover.start, "start", cluster.operations.start)
    return cluster


def run() -> None:
    recover.recover("one", 0, Progress())


@pytest.mark.parametrize(
    ("serving", "lost", "refusal"),
    [
        pytest.param([MAIN, AUX], [MAIN], "nothing to recover", id="all stores serve"),
        pytest.param([AUX], [], "nothing to recover", id="the members are only down"),
        pytest.param([MAIN], [MAIN, AUX], "still has a quorum", id="the data is only in memory"),
    ],
)
def test_a_running_cluster_is_not_stopped_in_vain(
    cluster: Cluster, serving: list[StoreGroup], lost: list[StoreGroup], refusal: str
) -> None:
    cluster.serving = serving
    cluster.lost = lost
    with pytest.raises(InvalidRequest, match=refusal):
        run()
    assert cluster.steps == []


def test_a_lost_store_is_recovered_although_hosts_are_unreachable(cluster: Cluster) -> None:
    cluster.serving = [AUX]
    cluster.lost = [MAIN]
    run()
    assert cluster.steps == ["stop", "start"]
    assert cluster.operations.stop.call_args.kwargs == {"force": True}
    assert intents.unfinished(cluster.folder) == []


def test_an_interrupted_recovery_is_finished_without_a_second_check(cluster: Cluster) -> None:
    cluster.state = State.STOPPED
    cluster.operations.start.side_effect = [NotReady("too slow"), None]
    with pytest.raises(NotReady):
        run()
    cluster.state = State.RUNNING
    run()
    assert cluster.steps == ["stop", "start"] * 2


def test_a_recovery_that_cannot_succeed_does_not_stay_unfinished(cluster: Cluster) -> None:
    cluster.state = State.STOPPED
    cluster.operations.start.side_effect = StoreLost("no survivor")
    with pytest.raises(StoreLost):
        run()
    assert intents.unfinished(cluster.folder) == []


def test_a_half_deleted_cluster_is_not_recovered(cluster: Cluster) -> None:
    cluster.state = State.STOPPED
    intents.record(cluster.folder, Intent(Operation.DELETE, "down", {"has_removed_data": True}))
    with pytest.raises(UnfinishedOperation):
        run()
    assert cluster.steps == []
