"""The API server and startup benchmarks run and print results. The values are not checked."""

from __future__ import annotations

import json
import pathlib
import subprocess
import sys
from typing import Any

import pytest
from patience import seconds

pytestmark = [pytest.mark.more, pytest.mark.needs("cc", "libssl-dev", "cluster")]


def run(name: str, *options: str) -> list[dict[str, Any]]:
    script = pathlib.Path(__file__).with_name(f"bench_{name}.py")
    command = [sys.executable, str(script), *options]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=seconds(120), check=False
    )
    assert done.stdout, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def test_fan_out_is_measured_for_local_and_remote_events() -> None:
    figures = run("watch", "--seconds", "0.3", "--watchers", "2", "20", "--members", "1")
    assert [figure["watchers"] for figure in figures] == [2, 20, 2, 20]
    assert all(figure["raykube"] > 0 and figure["bytes_per_event"] > 500 for figure in figures)


def test_the_objective_is_measured_for_each_kind_of_request() -> None:
    options = ("--pods", "50", "--rate", "50", "--seconds", "1", "--watchers", "3")
    *requests, verdict = run("objective", *options)
    assert [figure["per_s"] > 0 for figure in requests] == [True] * 3
    assert verdict["deliveries_per_s"] > 100


@pytest.mark.cluster
def test_startup_and_idle_usage_are_measured() -> None:
    results = run("startup", "--rounds", "1", "--seconds", "2")
    assert [result["raykube"] > 0 for result in results] == [True] * 4
