"""`scripts/bench requests` runs and prints results. The values are not checked."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from patience import seconds


def test_cpu_time_is_measured_for_each_kind_of_request(tmp_path: Path) -> None:
    script = Path(__file__).with_name("bench_requests.py")
    command = [sys.executable, str(script), "--requests", "2", "--rounds", "1"]
    recording = os.environ | {"RAYKUBE_REQUEST_LOG": str(log := tmp_path / "requests")}
    done = subprocess.run(command, env=recording, capture_output=True, text=True, timeout=seconds())
    assert done.returncode == 0, done.stderr
    figures = [json.loads(line) for line in done.stdout.splitlines()]
    assert {figure["raykube"] > 0 for figure in figures} == {True}

    grouping = [sys.executable, script.with_name("bench_recorded.py"), log, "--benchmarks"]
    assert b'"list, json PartialObjectMetadataList"' in subprocess.check_output([*grouping, log])
    assert subprocess.run([*grouping, os.devnull], capture_output=True).returncode == 1
