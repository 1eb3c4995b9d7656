"""A kill reaches only the intended process, although PIDs repeat across hosts and over time."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace

import pytest

from actors.hosts import ray_process
from actors.hosts.ray_process import Place


@pytest.fixture
def process() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-S", "-c", "input()"], stdin=subprocess.PIPE) as made:
        yield made
        made.kill()


def test_only_the_exact_process_on_the_local_host_is_killed(
    process: subprocess.Popen[bytes], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invariant: A signal is never sent to the wrong process.

    Implemented in `hosts.ray_process.end_here`.
    """
    monkeypatch.setattr(ray_process, "_own_node", lambda: "here")
    place = Place("here", process.pid, ray_process._start_ticks(process.pid))
    ray_process.end_here(replace(place, node_id="elsewhere"))
    ray_process.end_here(replace(place, start_ticks=place.start_ticks - 1))
    assert process.poll() is None
    ray_process.end_here(place)
    assert process.wait(60) == -9
