"""Runs collected tests in forks of the pytest process, so that a mutant costs no imports."""

from __future__ import annotations

import contextlib
import gc
import glob
import hashlib
import importlib
import json
import os
import shutil
import signal
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from functools import cache
from multiprocessing import Pipe
from pathlib import Path
from types import FunctionType
from typing import Any

import coverage
import pytest
from _pytest.runner import runtestprotocol

from cluster.engine.system import linux
from mutation.mutants import Mutant, find_code, first_line

_TEST_FILES = Path("/tmp/tests")
_BASELINE_TIMEOUT_S = 300.0
_POLL_S = 0.25
PYTEST_OPTIONS = (
    "-qq",
    "--tb=no",
    "--assert=plain",
    "-p",
    "no:cacheprovider",
    f"--basetemp={_TEST_FILES}",
)


@dataclass(frozen=True)
class Baseline:
    """A test's run without a mutant."""

    has_passed: bool
    duration_s: float
    lines: dict[str, list[int]]
    digests: dict[str, str]
    """The files whose change makes this record invalid."""


@cache
def _digest(path: str) -> str:
    return hashlib.sha256(Path(path).read_bytes()).hexdigest()


def _unstarved_time() -> float:
    """Return a clock that stops while this thread waits for a CPU."""
    waited_ns = int(Path("/proc/thread-self/schedstat").read_text().split()[1])
    return time.monotonic() - waited_ns / 1e9


def _activity() -> tuple[float, bool]:
    """Return the CPU time of the sandbox's other threads, and whether any of them could run."""
    cpu_s = 0.0
    is_runnable = False
    for thread in glob.glob("/proc/[0-9]*/task/*"):
        if thread.startswith(f"/proc/{os.getpid()}/"):
            continue
        with contextlib.suppress(OSError):  # The thread has exited.
            cpu_s += int(Path(thread, "schedstat").read_text().split()[0]) / 1e9
            is_runnable |= b"State:\tR" in Path(thread, "status").read_bytes()
    return cpu_s, is_runnable


@contextlib.contextmanager
def _forked(work: Callable[[], Iterator[Any]]) -> Iterator[Callable[[float], Any]]:
    """Run a generator in a child. Yield a function that receives its next value in a time limit."""
    reader, writer = Pipe(duplex=False)
    pid = os.fork()
    if pid == 0:
        try:
            os.setsid()
            with contextlib.suppress(OSError):  # A killed test must not leave its mounts behind.
                linux.unshare(linux.CLONE_NEWNS)
            for value in work():
                writer.send(value)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)
    writer.close()

    def receive(timeout_s: float) -> Any:
        used_s = 0.0
        cpu_s, _ = _activity()
        while not reader.poll(_POLL_S):
            previous_cpu_s = cpu_s
            cpu_s, is_runnable = _activity()
            # Waiting for a CPU does not count, or a busy host would kill mutants.
            used_s += max(0.0, cpu_s - previous_cpu_s) if is_runnable else _POLL_S
            if used_s > timeout_s:
                raise TimeoutError
        return reader.recv()

    try:
        yield receive
    finally:
        os.killpg(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        reader.close()
        shutil.rmtree(_TEST_FILES, ignore_errors=True)


def _run(items: Sequence[pytest.Item]) -> Iterator[set[str]]:
    """Yield the outcomes of each test's setup, call and teardown."""
    for item, following in zip(items, [*items[1:], None], strict=True):
        yield {report.outcome for report in runtestprotocol(item, log=False, nextitem=following)}


def measure(items: Sequence[pytest.Item], paths: list[str], saved: Path) -> dict[str, Baseline]:
    """Find the lines of `paths` that each test runs. Valid records in `saved` are used again."""
    rows = json.loads(saved.read_text()) if saved.exists() else {}
    baselines = {test: Baseline(**row) for test, row in rows.items()}
    by_file: dict[str, list[pytest.Item]] = {}
    for item in items:
        known = baselines.get(item.nodeid)
        if not known or any(_digest(path) != digest for path, digest in known.digests.items()):
            by_file.setdefault(item.location[0], []).append(item)
    for file, tests in by_file.items():
        with _forked(lambda tests=tests: _trace(tests, paths)) as receive:
            baselines |= receive(_BASELINE_TIMEOUT_S * len(tests))
        saved.write_text(json.dumps({test: asdict(each) for test, each in baselines.items()}))
        duration_s = sum(baselines[test.nodeid].duration_s for test in tests)
        print(f"measured {file}: {len(tests)} tests, {duration_s:.1f} s", flush=True)
    return baselines


def _trace(items: Sequence[pytest.Item], paths: list[str]) -> Iterator[dict[str, Baseline]]:
    tracer = coverage.Coverage(data_file=None, config_file=False, include=paths)
    tracer.set_option("run:disable_warnings", ["no-data-collected"])
    tracer.start()
    outcomes = _run(items)
    baselines = {}
    for item in items:
        tracer.switch_context(item.nodeid)
        started_s = _unstarved_time()
        has_passed = next(outcomes) == {"passed"}
        duration_s = _unstarved_time() - started_s
        digests = {item.location[0]: _digest(item.location[0])}
        baselines[item.nodeid] = Baseline(has_passed, duration_s, {}, digests)
    tracer.stop()
    for path in paths:
        for line, tests in tracer.get_data().contexts_by_lineno(os.path.abspath(path)).items():
            for test in filter(None, tests):
                baselines[test].lines.setdefault(path, []).append(line)
                baselines[test].digests[path] = _digest(path)
    yield baselines


def live_functions(paths: list[str]) -> dict[tuple[str, int, str], FunctionType]:
    """Return the functions of some files, including those that decorators hide."""
    for path in paths:
        importlib.import_module(path.removesuffix(".py").replace("/", "."))
    relative = {os.path.abspath(path): path for path in paths}
    gc.unfreeze()
    functions = {}
    for each in gc.get_objects():
        if type(each) is FunctionType and each.__code__.co_filename in relative:
            code = each.__code__
            functions[relative[code.co_filename], code.co_firstlineno, code.co_name] = each
    gc.freeze()
    return functions


def find_killer(
    mutant: Mutant,
    functions: dict[tuple[str, int, str], FunctionType],
    items: Sequence[pytest.Item],
    baselines: dict[str, Baseline],
) -> tuple[str, str]:
    """Run tests until one fails. Return "killed", "timeout" or "survived", and the test's ID."""
    file = Path(mutant.path)
    original = file.read_text()
    source = mutant.source()
    code = find_code(compile(source, file.absolute(), "exec", dont_inherit=True), mutant.function)
    function = functions[mutant.path, first_line(mutant.function), mutant.function.name]
    assert code is not None

    def work() -> Iterator[set[str]]:
        function.__code__ = code
        yield set()
        yield from _run(items)

    file.write_text(source)  # The tests' child processes import the mutant too.
    try:
        with _forked(work) as receive:
            receive(
                _BASELINE_TIMEOUT_S
            )  # A mutant that cannot be applied must not count as killed.
            for item in items:
                try:
                    if "failed" in receive(3 + 3 * baselines[item.nodeid].duration_s):
                        return "killed", item.nodeid
                except TimeoutError:
                    return "timeout", item.nodeid
                except EOFError:
                    return "killed", item.nodeid
        return "survived", ""
    finally:
        file.write_text(original)
        for cached in file.parent.glob(f"__pycache__/{file.stem}.*"):
            cached.unlink()
