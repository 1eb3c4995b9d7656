"""Only a command's own exit, its deadline and its pod's memory limit are results."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from cluster.engine.interface.containers import Container
from cluster.engine.interface.interactive import Outcome
from cluster.engine.system import cgroup_membership
from cluster.kubelet.commands import exits
from cluster.kubelet.commands.exits import Surroundings

CONTAINER = Container("uid", "main", 0, "id", "", running=True)
RUNNING = Surroundings(CONTAINER)
EVICTING = Surroundings(CONTAINER, "Evicted")
EXITED = Surroundings(replace(CONTAINER, running=False))
OVER_LIMIT = Surroundings(replace(CONTAINER, running=False, reason="OOMKilled"))
KILLED = Outcome(137, has_exited=True)
SUCCEEDED = Outcome(0, has_exited=True)


@pytest.mark.parametrize(
    ("outcome", "before", "after", "reason"),
    [
        (KILLED, RUNNING, RUNNING, "Exited"),
        (KILLED, RUNNING, EXITED, "ContainerExited"),
        (SUCCEEDED, RUNNING, EXITED, "Exited"),
        (SUCCEEDED, RUNNING, EVICTING, "PodTerminated"),
        (SUCCEEDED, EVICTING, EVICTING, "Exited"),
        (Outcome(), RUNNING, RUNNING, "CommandLost"),
        (Outcome(), RUNNING, OVER_LIMIT, "OOMKilled"),
        (replace(KILLED, was_host_out_of_memory=True), RUNNING, OVER_LIMIT, "HostOutOfMemory"),
    ],
)
def test_the_reason_of_an_exit(outcome, before, after, reason: str) -> None:
    assert exits.of_outcome(outcome, before, after, is_past_deadline=False).reason == reason


def test_an_exit_that_a_busy_kubelet_sees_after_the_deadline_is_no_timeout() -> None:
    assert exits.of_outcome(SUCCEEDED, RUNNING, RUNNING, is_past_deadline=True).reason == "Exited"


@pytest.mark.parametrize(
    ("files", "is_below"),
    [
        ({"events": "oom 1\noom_kill 2"}, True),
        ({"events": "oom 2\noom_kill 2"}, False),
        ({"max_usage_in_bytes": "10", "limit_in_bytes": "100"}, True),
        ({"max_usage_in_bytes": "99", "limit_in_bytes": "100"}, False),
        ({}, False),
    ],
)
def test_only_evidence_blames_a_kill_on_the_host(tmp_path: Path, files, is_below: bool) -> None:
    container = tmp_path / "container"
    container.mkdir()

    def write(name: str, text: str) -> None:
        (container / f"memory.{name}").write_text(text)
        (tmp_path / f"memory.{name}").write_text(text)

    if "events" in files:
        write("events", "oom 1\noom_kill 1")  # An earlier command has reached the limit.
    watch = cgroup_membership.LimitWatch(f"{container}/kills")
    for name, text in files.items():
        write(name, text)
    assert watch.has_stayed_below_limit() == is_below
