"""One control plane for the suite, and a node over each runtime in turn."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from suite import rows, table
from suite.plane import Plane
from suite.runtimes import Node, started

import capabilities
from capabilities import NOT_APPLICABLE, fixture_needs


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "shows(shown): the rows of the table that the test shows")


def runtime_of(item: pytest.Item) -> str:
    callspec = getattr(item, "callspec", None)
    return str(callspec.params.get("node", rows.API)) if callspec else rows.API


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Apply the table's expectations: a row with a known gap must fail."""
    lines = []
    for item in items:
        mark = item.get_closest_marker("shows")
        if mark is None:
            continue
        shown, runtime = mark.args[0], runtime_of(item)
        test = item.nodeid.partition("[")[0].partition("tests/")[2]
        lines += [(row, test, runtime, shown.cell(runtime)) for row in shown.rows]
        if reason := shown.reason(runtime):
            item.add_marker(pytest.mark.skip(reason=NOT_APPLICABLE + reason))
        elif runtime in shown.gaps:
            item.add_marker(pytest.mark.xfail(strict=True, reason=shown.gaps[runtime]))
    if path := os.environ.get(table.COLLECTED):
        Path(path).write_text(json.dumps(lines))


@pytest.fixture(scope="package")
@fixture_needs("kubectl")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plane]:
    made = Plane(tmp_path_factory.mktemp("plane"))
    yield made
    made.close()


USUAL = ("simulated", "process-root" if capabilities.has("mounts") else "process-user")
"""The runtimes of the default suite. The others repeat the same tests."""
NEEDS = {"process-root": ["pod-networks"], "process-user": ["user-namespaces"], "cri": ["cri"]}


def _runtime(name: str) -> Any:
    needs = pytest.mark.needs("containers", *NEEDS.get(name, ()))
    return pytest.param(name, marks=[needs] if name in USUAL else [needs, pytest.mark.more])


@pytest.fixture(scope="package", params=map(_runtime, rows.RUNTIMES))
def node(plane: Plane, request: pytest.FixtureRequest) -> Iterator[Node]:
    with started(plane, request.param) as made:
        yield made


@pytest.fixture(scope="module")
def pods(node: Node, request: pytest.FixtureRequest) -> Any:
    """All pods of the module, made at once: `objects_of(node)`."""
    node.apply(*request.module.objects_of(node))
    yield node
    node.kubectl("delete", "pods", "--all", "--wait=false", "--grace-period=1")
