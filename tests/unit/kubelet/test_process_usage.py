"""An idle container needs no measurement, and any activity is noticed."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

from patience import eventually

from cluster.engine.containers.process_usage import ActivityMonitor
from cluster.engine.executors.bundle import SESSIONS
from cluster.engine.system import linux


def test_a_container_is_idle_until_a_process_runs_or_a_session_begins(tmp_path: Path) -> None:
    monitor = ActivityMonitor(str(tmp_path))

    def is_idle() -> bool:
        has_run = monitor.has_run()
        monitor.list_processes()
        return not has_run

    def run_child() -> None:
        shim.stdin.write(b"x")
        assert shim.stdout.read(1) == b"x"

    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", "-c", "cat; true"], stdin=pipe, stdout=pipe, bufsize=0) as shim:
        record = {"pid": shim.pid, "start_ticks": linux.start_ticks(shim.pid), "started_at": 0}
        (tmp_path / "process.json").write_text(json.dumps(record))
        run_child()
        eventually(is_idle)
        run_child()
        eventually(monitor.has_run)
        eventually(is_idle)
        (tmp_path / SESSIONS).mkdir()
        (tmp_path / SESSIONS / "1-1").touch()
        assert monitor.has_run()
