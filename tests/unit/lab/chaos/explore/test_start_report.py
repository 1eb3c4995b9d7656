"""An exploration says why its application is not ready, while it still waits."""

from __future__ import annotations

import asyncio
import queue
from unittest.mock import Mock

import pytest

from cluster.cli.experiments import explore_trials
from cluster.handle import causes
from cluster.lab.chaos.explore import start_report
from cluster.lifecycle.progress import Event, Progress
from cluster.machinery.meta import Object

REMEDY = "or give the container a `command`, which then runs on the host's file system"


def pod(
    name: str, reason: str = "ContainerCreating", message: str = "", **status: object
) -> Object:
    container = {"name": "main", "state": {"waiting": {"reason": reason, "message": message}}}
    return {
        "kind": "Pod",
        "metadata": {"name": name, "uid": name},
        "spec": {},
        "status": {"phase": "Pending", "containerStatuses": [container], **status},
    }


def warning(uid: str, reason: str, message: str) -> Object:
    head = {"metadata": {"resourceVersion": "1"}, "involvedObject": {"uid": uid}}
    return head | {"type": "Warning", "reason": reason, "message": message}


def cluster_with(objects: dict[str, list[Object]]) -> Mock:
    return Mock(list=lambda kind, _namespace: objects.get(kind, []))


def lines_of_two_polls(objects: dict[str, list[Object]]) -> list[str]:
    events: list[Event] = []
    report = start_report.StartReport(cluster_with(objects), ["shop"], Progress(events.append))
    report.report()
    report.report()
    return [event.text.strip() for event in events]


def test_a_mistyped_image_is_reported_during_the_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(start_report, "POLL_S", 0.01)
    events: queue.Queue[Event] = queue.Queue()
    messages = []

    def await_message() -> None:
        while (event := events.get(timeout=60)).kind != "message":
            pass
        messages.append(event.text.strip())

    cluster = cluster_with({"Pod": [pod("front"), pod("queue-0", "ErrImagePull", "no baen:1")]})
    application = Mock(namespaces=["shop"], create=await_message)
    blueprint = Mock(application=lambda *_: application)
    explore_trials.Testbed(cluster, "", blueprint, Progress(events.put)).create_application()
    assert messages == ["waiting for Pod queue-0: container main: ErrImagePull: no baen:1"]


def test_a_cause_is_reported_once_for_all_replicas() -> None:
    events = [warning(name, "Unhealthy", f"dial 10.0.0.{name}:80") for name in "12"]
    lines = lines_of_two_polls({"Pod": [pod("1"), pod("2")], "events": events})
    assert lines == ["waiting for Pod 1: Unhealthy: dial 10.0.0.1:80"]


def test_a_pod_that_cannot_be_created_is_reported_by_its_controller() -> None:
    metadata = {"name": "db", "uid": "db", "generation": 1}
    owner = {"kind": "StatefulSet", "metadata": metadata, "spec": {"replicas": 1}, "status": {}}
    events = [warning("db", "FailedCreate", "exceeded quota")]
    lines = lines_of_two_polls({"StatefulSet.apps": [owner], "events": events})
    assert lines == ["waiting for StatefulSet db: FailedCreate: exceeded quota"]


def test_ready_and_completed_pods_are_not_reported_for_earlier_warnings() -> None:
    ready = pod("a", phase="Running", conditions=[{"type": "Ready", "status": "True"}])
    events = [warning(name, "Unhealthy", "refused") for name in "ab"]
    assert not lines_of_two_polls({"Pod": [ready, pod("b", phase="Succeeded")], "events": events})


def test_the_killed_pods_of_the_previous_trial_are_not_reported() -> None:
    previous = pod("a", "Error", "killed")
    previous["metadata"]["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    assert not lines_of_two_polls({"Pod": [previous]})


def test_the_number_of_lines_is_bounded() -> None:
    pods = [pod("a", "ErrImagePull", "x" * count) for count in range(2 * start_report.LINES_MAX)]
    assert len(lines_of_two_polls({"Pod": pods})) == start_report.LINES_MAX


@pytest.mark.parametrize("words", [60, 10_000])
def test_the_final_error_keeps_the_remedy_of_a_long_cause(words: int) -> None:
    failing = pod("a", "ImagePullBackOff", "refused " * words + REMEDY)
    cause = asyncio.run(causes.explain(Mock(), failing))
    assert cause.startswith("container main: ImagePullBackOff")
    assert cause.endswith(REMEDY)
    assert len(cause) < 1100
