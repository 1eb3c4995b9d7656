"""Streams data from the supervisor's host to the dashboard, as lines of JSON.

`raykube dashboard-feed` runs a `Producer` on that host, and the dashboard reads its output with
`follow`. The feed is a separate process because a Ray driver exits when it loses Ray's head, while
the dashboard must keep running. Each line contains only the parts that have changed, and a line
without changes is a heartbeat.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import AsyncGenerator
from pathlib import Path
from typing import Any, cast

from actors import state_files
from actors.state_files import DamagedFile
from cluster.compose import store_access
from cluster.dashboard.commands import CommandFailed, Commands
from cluster.dashboard.state import State
from cluster.lab.chaos import progress
from cluster.lab.results import runs
from cluster.machinery.meta import Object

COMMAND = "dashboard-feed"
ACCESS_FILES = (
    "kubeconfig", "store-members", "pki/ca.crt", "pki/store-client.crt", "pki/store-client.key",
)  # fmt: skip
RUN_KINDS = (runs.DIRECTORY, runs.STRESS_DIRECTORY)
RUNS_MAX = 200
RETRY_S, SILENCE_S = 2.0, 120.0


def access(folder: str) -> dict[str, str]:
    """Read the address and credential files for connecting to the API servers and the store."""
    return {name: Path(folder, name).read_text(encoding="utf-8") for name in ACCESS_FILES}


def result(folder: str, run: str) -> bytes:
    """Read the result of a run, named KIND/NAME. Raises OSError."""
    kind, _, name = run.partition("/")
    if kind not in RUN_KINDS or name != Path(name).name:
        raise FileNotFoundError(f"there is no run {run!r}")
    return Path(folder, kind, name, runs.RESULT).read_bytes()


class Producer:
    def __init__(self, folder: str) -> None:
        self._folder = folder
        self._sent: Object = {}
        self._finished: dict[Path, Object] = {}

    def changes(self, report: Object) -> Object:
        """Return the dashboard data that has changed since the last call.

        The data covers the experiment runs and `report`, which is the supervisor's status report.
        """
        with contextlib.suppress(OSError):  # The disk may be full.
            progress.request(self._folder)
        paths = (path for kind in RUN_KINDS for path in Path(self._folder, kind).glob("*/run.json"))
        newest = sorted((path.parent for path in paths), key=lambda path: path.name)[-RUNS_MAX:]
        rows = []
        for path in reversed(newest):
            with contextlib.suppress(DamagedFile):
                rows.append(self._finished.get(path) or self._describe(path))
        live = (row["id"] for row in rows if row["verdict"] == "Running")
        parts = report | {
            "access": access(self._folder),
            "runs": rows,
            "progress": {run: progress.read(runs.Run(Path(self._folder, run))) for run in live},
        }
        changed = {name: part for name, part in parts.items() if self._sent.get(name) != part}
        self._sent = parts
        return changed

    def _describe(self, path: Path) -> Object:
        run = runs.Run(path)
        row = {key: run.about[key] for key in ("experiment", "description", "started", "command")}
        row["id"] = f"{path.parent.name}/{path.name}"
        is_alive = run.is_alive()  # A run writes its result before it releases the lock.
        try:
            verdict = run.result()["verdict"]
        except DamagedFile:
            return row | {"verdict": "Running" if is_alive else "Abandoned"}
        self._finished[path] = row | {"verdict": verdict}
        return self._finished[path]


def apply(state: State, parts: Object, directory: Path) -> None:
    """Update the dashboard's state with one message from the supervisor's host.

    Credential files in the message are written to the private `directory`.
    """
    for name, text in parts.get("access", {}).items():
        (directory / name).parent.mkdir(exist_ok=True)
        state_files.write_durable(directory / name, text.encode())
    if "access" in parts:
        places = store_access.places(str(directory))
        state.peer_addresses = {name: place.peer for name, place in places.items()}
    state.runs = parts.get("runs", state.runs)
    state.progress = parts.get("progress", state.progress)
    state.components = parts.get("components", state.components)
    state.host_warnings = parts.get("host_warnings", state.host_warnings)
    state.supervisor.problem = parts.get("problem", state.supervisor.problem)
    if not state.supervisor.problem:
        state.supervisor.succeeded(now_s := time.time())
        state.record_components(now_s)
    elif state.supervisor.updated_s is None:
        state.supervisor.updated_s = parts.get("reported_s")


async def follow(state: State, commands: Commands, directory: Path) -> None:
    """Run `raykube dashboard-feed` and apply its output until cancelled, restarting it on
    failure.
    """
    while True:
        try:
            await follow_once(state, commands, directory)
        except CommandFailed as error:
            state.supervisor.problem = str(error)
        except TimeoutError:
            state.supervisor.problem = "the supervisor's host does not respond"
        await asyncio.sleep(RETRY_S)


async def follow_once(state: State, commands: Commands, directory: Path, *more: str) -> None:
    """Run `raykube dashboard-feed` once, and apply its output to the dashboard's state.

    Raises CommandFailed or TimeoutError.
    """
    lines = cast(AsyncGenerator[bytes, Any], commands.lines(COMMAND, *more))
    async with contextlib.aclosing(lines), asyncio.timeout(SILENCE_S) as silence:
        async for line in lines:
            silence.reschedule(asyncio.get_running_loop().time() + SILENCE_S)
            apply(state, json.loads(line), directory)
