"""Unfinished operations are reported, and incomplete data never starts."""

from __future__ import annotations

import contextlib
import errno
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from patience import seconds

from actors import state_files
from cluster.lifecycle import child, create, intents, requests, shutdown, start, status
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import AlreadyExists, NoCluster, UnfinishedOperation
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress


def reminders() -> list[str]:
    return [": ".join(each) for each in status.reminders(clusters.load("one"), is_running=False)]


def test_status_distinguishes_a_running_operation_from_an_interrupted_one() -> None:
    directory, intent = clusters.create("one").folder, Intent(Operation.UPGRADE, "upgrade")
    with contextlib.suppress(KeyboardInterrupt), intents.running(directory, intent):
        assert reminders() == ["upgrade in progress: wait until it has finished"]
        raise KeyboardInterrupt
    assert reminders() == ["unfinished upgrade: `raykube upgrade --name one` finishes it"]
    with intents.running(directory, intent):
        pass
    assert reminders() == []


@pytest.mark.parametrize(
    "intent",
    [
        Intent(Operation.CREATE, "up --restore /backup", {"restore": "/backup"}),
        Intent(Operation.DELETE, "down", {"has_removed_data": True}),
    ],
)
def test_incomplete_data_does_not_start(intent: Intent) -> None:
    """Invariant: A half-restored or half-deleted cluster never starts.

    Implemented in `intents.incomplete_data`.
    """
    cluster = clusters.create("one")
    intents.record(cluster.folder, intent)
    shutdown.stop(cluster, Progress())
    with pytest.raises(UnfinishedOperation) as refused:
        start.start("one", 0, Progress())
    assert intent.command in refused.value.hint
    assert create.is_name_free("one")
    with intents.active(cluster.folder, intent.operation):
        assert not create.is_name_free("one")


def test_a_directory_without_a_spec_is_reused_only_if_it_has_no_data() -> None:
    for name in ("one", "two"):
        state_files.remove_record(clusters.create(name).path("cluster.json"))
    (clusters.folder("two") / "store/store-0").mkdir()
    clusters.create("one")
    with pytest.raises(AlreadyExists):
        clusters.create("two")


def test_a_full_disk_does_not_prevent_a_deletion(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_arguments: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    cluster = clusters.create("one")
    monkeypatch.setattr(state_files, "write_durable", fail)
    shutdown.stop(cluster, Progress())
    shutdown.delete(cluster, Progress())
    assert clusters.names() == []


def test_a_child_process_returns_the_type_and_hint_of_its_error() -> None:
    with pytest.raises(NoCluster) as missing:
        child.run(str(clusters.home()), "one", requests.Connect())
    assert "raykube up" in missing.value.hint


def test_the_intents_of_one_operation_are_distinguished_by_their_subjects() -> None:
    directory = clusters.create("one").folder
    for operation, subject in (
        (Operation.MOVE, "a"),
        (Operation.MOVE, "b"),
        (Operation.DRAIN, "c"),
    ):
        intents.record(directory, Intent(operation, "", subject=subject))
    intents.discard(directory, Operation.MOVE, subject="a")
    assert intents.subjects(directory, Operation.MOVE) == ["b"]


@pytest.mark.parametrize(
    ("intent", "hint"),
    [
        (Intent(Operation.CREATE, "up"), "`raykube up --name one` with its other options finishes"),
        (Intent(Operation.MOVE, ""), "the supervisor finishes it"),
    ],
)
def test_an_intent_names_its_remedy(intent: Intent, hint: str) -> None:
    assert intent.hint("one").startswith(hint)


def test_a_second_change_of_the_plan_waits_for_the_first() -> None:
    directory = clusters.create("one").folder
    is_waiting = threading.Event()

    def change_plan() -> bool:
        with intents.exclusive(directory, Progress(lambda _event: is_waiting.set())):
            return intents.is_plan_locked(directory)

    with ThreadPoolExecutor() as pool:
        with intents.exclusive(directory, Progress()):
            second = pool.submit(change_plan)
            assert is_waiting.wait(seconds())
            assert not second.done()
        assert second.result()
    assert not intents.is_plan_locked(directory)


def test_the_file_of_intents_is_locked_while_it_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    def write_record(*_arguments: object) -> None:
        was_locked.append(intents.is_active(directory, "file"))

    directory = clusters.create("one").folder
    was_locked: list[bool] = []
    monkeypatch.setattr(state_files, "write_record", write_record)
    intents.record(directory, Intent(Operation.MOVE, ""))
    assert was_locked == [True]
