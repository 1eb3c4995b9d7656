"""Background work has one owner: nothing else in the product starts tasks."""

from __future__ import annotations

import ast
import pathlib
from collections.abc import Iterator

import pytest
import syntax

ROOT = pathlib.Path(__file__).parents[3]
OWNER = ROOT / "actors/tasks.py"
OF_TESTS = ROOT / "cluster/handle/session.py"
"""Waits for the work of its loop in the test's thread."""
PACKAGES = ("actors", "raftstore", "cluster")
STARTS = {"create_task", "ensure_future", "run_coroutine_threadsafe"}
FORGOTTEN = {"run_in_executor", "to_thread"}


def _groups(tree: ast.AST) -> set[str]:
    """Return the names bound to an `asyncio.TaskGroup`, whose tasks their creator awaits."""
    return {
        ast.unparse(item.optional_vars)
        for node in ast.walk(tree)
        if isinstance(node, ast.AsyncWith)
        for item in node.items
        if item.optional_vars and ast.unparse(item.context_expr) == "asyncio.TaskGroup()"
    }


def _ownerless(source: str) -> Iterator[int]:
    """Yield the lines that start an unowned task or unawaited work in a thread."""
    if not any(name in source for name in STARTS | FORGOTTEN):
        return
    tree = syntax.tree(source)
    groups = _groups(tree)
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and _called(node.value) in FORGOTTEN:
            yield node.lineno
        if isinstance(node, ast.Name) and node.id in STARTS:
            yield node.lineno
        starts = isinstance(node, ast.Attribute) and node.attr in STARTS
        if starts and ast.unparse(node.value) not in groups:
            yield node.lineno


def _called(node: ast.expr) -> str:
    """Return the last name component of the function that an expression calls, or ""."""
    return ast.unparse(node.func).rpartition(".")[2] if isinstance(node, ast.Call) else ""


def test_only_the_owner_of_background_work_starts_tasks() -> None:
    paths = [path for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    found = [
        f"{path.relative_to(ROOT)}:{line}"
        for path in paths
        if path not in (OWNER, OF_TESTS)
        for line in _ownerless(path.read_text())
    ]
    assert len(paths) > 500
    assert not found, f"use actors.tasks (Tasks, alongside) here: {found}"


@pytest.mark.parametrize(
    ("source", "lines"),
    [
        ("asyncio.create_task(work())", [1]),
        ("task = loop.create_task(work())", [1]),
        ("from asyncio import create_task\ncreate_task(work())", [2]),
        ("loop.run_in_executor(None, work)", [1]),
        ("async def f():\n  await asyncio.to_thread(work)", []),
        ("async def f():\n  async with asyncio.TaskGroup() as g:\n    g.create_task(work())", []),
    ],
)
def test_the_check_finds_tasks_without_an_owner(source: str, lines: list[int]) -> None:
    assert [*_ownerless(source)] == lines
