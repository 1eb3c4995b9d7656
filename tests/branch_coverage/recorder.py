"""Records the executed branches of every process of an environment, in one shared table.

coverage.py saves its data when a process exits, but most of raykube's processes are killed, replace
themselves, or enter another root directory. So coverage.py's tracer writes each branch straight to
a memory-mapped file. The tracer needs Python 3.14, and reports each branch once per process.
"""

from __future__ import annotations

import mmap
import os
import sys
from binascii import crc32
from collections.abc import Iterator
from types import CodeType, SimpleNamespace

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
TABLE = f"{ROOT}/build/coverage/arcs"
PARTS = {"tests": ["tests"], "source": ["actors", "cluster", "raftstore", "raykube"]}
SLOTS = 1 << 22
"""About five times the number of arcs. A slot holds a file's checksum and two line numbers."""
_DIRECTORIES = tuple(f"{ROOT}/{name}/" for names in PARTS.values() for name in names)
_WATCHER = 4  # A tool ID of `sys.monitoring` that neither Python nor Hypothesis uses.
Arc = tuple[int, int]


def file_id(path: str) -> int:
    return crc32(os.fsencode(path))


def recorded() -> Iterator[tuple[int, Arc]]:
    """Yield each arc of the table, with the ID of its file."""
    with open(TABLE, "rb") as file:
        for key in filter(None, memoryview(file.read()).cast("Q")):
            yield key >> 32, ((key >> 16 & 0xFFFF) - 0x8000, (key & 0xFFFF) - 0x8000)


class _FileArcs:
    def __init__(self, slots: memoryview, path: str) -> None:
        self._slots, self._id = slots, file_id(path)

    def add(self, arc: Arc) -> None:
        key = self._id << 32 | arc[0] + 0x8000 << 16 | arc[1] + 0x8000
        # The arcs of a file stay close together, so that a process touches few pages.
        slot = (self._id + 8 * abs(arc[0])) % SLOTS
        while self._slots[slot] not in (0, key):
            slot = (slot + 1) % SLOTS
        self._slots[slot] = key


def start(site_packages: str) -> None:
    """Begin to record when this process first runs the project's code."""

    def on_start(code: CodeType, offset: int) -> object:
        # coverage.py cannot be imported by the tests that pretend to run on another system.
        if _is_measured(code.co_filename) and sys.platform == "linux":
            sys.monitoring.set_events(_WATCHER, 0)
            _trace(site_packages, code, offset)
        return sys.monitoring.DISABLE

    if sys.monitoring.get_tool(_WATCHER) is None:
        sys.monitoring.use_tool_id(_WATCHER, __name__)
        sys.monitoring.register_callback(_WATCHER, sys.monitoring.events.PY_START, on_start)
        sys.monitoring.set_events(_WATCHER, sys.monitoring.events.PY_START)


def _is_measured(path: str) -> bool:
    return path.startswith(_DIRECTORIES) and path != __file__


def _trace(site_packages: str, first_code: CodeType, offset: int) -> None:
    path, sys.path = sys.path, [*sys.path, site_packages]
    from coverage.sysmon import SysMonitor

    sys.path = path
    with open(TABLE, "r+b") as file:
        slots = memoryview(mmap.mmap(file.fileno(), 0, trackfd=False)).cast("Q")
    launcher = f"{ROOT}/cluster/engine/containers/launcher.py"
    tracer = SysMonitor()

    def should_trace(path: str, _frame: object) -> SimpleNamespace:
        if _is_measured(path):
            tracer.data[path] = _FileArcs(slots, path)
        if path.startswith(launcher):
            _extend_to_helpers(site_packages)
        return SimpleNamespace(trace=_is_measured(path), source_filename=path)

    tracer.data, tracer.should_trace_cache, tracer.trace_arcs = {}, {}, True
    tracer.should_trace = should_trace
    tracer.lock_data = tracer.unlock_data = lambda: None
    tracer.start()
    tracer.sysmon_py_start(first_code, offset)


def _extend_to_helpers(site_packages: str) -> None:
    """Record in the launcher of containers too, which Python starts without its `site` module."""
    import asyncio

    spawn = asyncio.create_subprocess_exec

    def spawn_recorded(*command: str, **options: object) -> object:
        if command[:4] == (sys.executable, "-I", "-S", "-c"):
            # The program stays an argument of its own, by which a node recognizes its helpers.
            program = f"{bootstrap(site_packages)}; import sys; exec(sys.argv.pop(1))"
            command = (*command[:4], program, *command[4:])
        return spawn(*command, **options)

    asyncio.create_subprocess_exec = spawn_recorded


def bootstrap(site_packages: str) -> str:
    """Return one line of Python that calls `start`, except in pods, which cannot see the table."""
    program = (
        f"import sys; sys.path.append({os.path.dirname(__file__)!r}); import recorder; "
        f"sys.path.pop(); recorder.start({site_packages!r})"
    )
    return f"import os; os.access({TABLE!r}, os.W_OK) and exec({program!r})"
