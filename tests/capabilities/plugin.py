"""The pytest plugin that selects, skips and reports tests by their declared capabilities."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections import Counter
from collections.abc import Generator, Sequence
from pathlib import Path
from typing import Any

import pytest

import capabilities
from capabilities.catalogue import CAPABILITIES, PROGRAMS

_LACKS_FEATURE = pytest.StashKey[bool]()
_CONTAINER_LAUNCHER = "cluster.engine.shim.launcher"
_PATH = os.environ.get("PATH")
"""Programs outside the original PATH are substitutes that a test has written."""
_used: set[str] = set()
"""The capabilities for which the current test has started a process."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--quick",
        action="store_true",
        help="run only the tests that need no cluster, container or system program",
    )
    parser.addoption(
        "--list-programs", metavar="FILE", help="write the programs that the selected tests need"
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "needs(*names): see tests/capabilities/catalogue.py")
    # An audit hook would see the same calls, but would slow down every call of `id`.
    start_process = subprocess.Popen.__init__

    def record_and_start(process: Any, args: Any, *more: Any, **options: Any) -> None:
        _record_use(args if isinstance(args, list | tuple) else [args])
        start_process(process, args, *more, **options)

    patch = pytest.MonkeyPatch()
    patch.setattr(subprocess.Popen, "__init__", record_and_start)
    config.add_cleanup(patch.undo)


def _record_use(command: Sequence[Any]) -> None:
    program = os.fsdecode(command[0])
    name = os.path.basename(program)
    if _CONTAINER_LAUNCHER in str(command):
        _used.add("containers")
    elif name in PROGRAMS and shutil.which(program) == shutil.which(name, path=_PATH):
        _used.add(name)


def declared(item: pytest.Item) -> list[str]:
    """Return the capabilities that a test and its fixtures declare."""
    names = [name for mark in item.iter_markers("needs") for name in mark.args]
    if item.get_closest_marker("cluster"):
        names.append("cluster")
    if isinstance(item, pytest.Function):
        for definitions in item._fixtureinfo.name2fixturedefs.values():
            names += getattr(definitions[-1].func, "needs", ())
    return names


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.quick:
        config.hook.pytest_deselected(items=[item for item in items if declared(item)])
        items[:] = [item for item in items if not declared(item)]


def pytest_collection_finish(session: pytest.Session) -> None:
    if not session.config.option.list_programs:
        return
    programs = set()
    for names in {tuple(declared(item)) for item in session.items}:
        if capabilities.has(*capabilities.host_features(names)):
            programs.update(capabilities.programs(names))
    Path(session.config.option.list_programs).write_text("\n".join(sorted(programs)))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _used.clear()
    if missing := capabilities.first_missing(*declared(item)):
        item.stash[_LACKS_FEATURE] = not capabilities.can_unpack(missing)
        pytest.skip(f"needs {missing}: {CAPABILITIES[missing].remedy}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    yield
    if _used and not declared(item):
        names = ", ".join(f'"{name}"' for name in sorted(_used))
        pytest.fail(f"this test is not quick: add @pytest.mark.needs({names})", pytrace=False)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item,
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if not item.stash.get(_LACKS_FEATURE, False) and not hasattr(report, "wasxfail"):
        _fail_skip_in_ci(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    _fail_skip_in_ci(report)
    return report


def _fail_skip_in_ci(report: pytest.TestReport | pytest.CollectReport) -> None:
    if not (report.skipped and os.environ.get("CI")):
        return
    reason = _skip_reason(report)
    if not reason.startswith(capabilities.NOT_APPLICABLE):
        report.outcome = "failed"
        report.longrepr = f"CI allows a skip only if the host lacks a declared feature: {reason}"


def _skip_reason(report: pytest.TestReport | pytest.CollectReport) -> str:
    assert isinstance(report.longrepr, tuple)
    return report.longrepr[2].removeprefix("Skipped: ")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    counts: Counter[str] = Counter()
    for report in terminalreporter.stats.get("skipped", ()):
        reason = _skip_reason(report)
        if reason.startswith(capabilities.NOT_APPLICABLE):
            reason = "not applicable to their runtime or proxy mode: nothing to do"
        counts[reason] += 1
    if counts:
        terminalreporter.section("skipped tests, by reason (-rs lists them)")
    for reason, count in counts.most_common():
        terminalreporter.line(f"{count:5} {reason}")
