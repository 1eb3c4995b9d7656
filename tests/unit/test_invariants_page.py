"""The invariants page names tests that exist and that run in the default suite."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import syntax

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/internals/invariants.md").read_text()
MORE = "mark.more"


def marked_in(path: Path) -> Iterator[tuple[str, bool]]:
    """Yield each test's name, and whether all its cases are marked `more`."""
    tree = syntax.tree(path.read_text())
    marks = [ast.unparse(node) for node in tree.body if isinstance(node, ast.Assign)]
    whole = any(mark.startswith("pytestmark") and MORE in mark for mark in marks)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
            own = [ast.unparse(mark) for mark in node.decorator_list]
            yield node.name, whole or any(mark.endswith(MORE) for mark in own)


@cache
def defined() -> dict[str, bool]:
    paths = (ROOT / "tests").rglob("test_*.py")
    return dict(test for path in paths for test in marked_in(path))


def test_every_test_that_the_page_names_exists() -> None:
    named = set(re.findall(r"`(test_\w+)`", PAGE))
    assert named
    assert named <= defined().keys(), named - defined().keys()


def names_in_code() -> set[str]:
    """Return the names of modules, directories and their definitions."""
    tops = ("actors", "cluster", "raftstore", "tests/campaigns")
    paths = [path for top in tops for path in (ROOT / top).rglob("*")]
    sources = [path.read_text() for path in paths if path.suffix == ".py"]
    defined = re.findall(r"^ *(?:async )?(?:def|class) (\w+)", "\n".join(sources), re.MULTILINE)
    return {path.stem for path in paths} | set(defined)


def test_the_code_named_for_each_invariant_exists() -> None:
    rows = [row.split("|")[2] for row in PAGE.splitlines() if re.search(r"`test_\w+`", row)]
    kept_in = {name for cell in rows for name in re.findall(r"`([\w./]+)`", cell)}
    last = {re.split(r"[./]", name.removesuffix(".py").rstrip("/"))[-1] for name in kept_in}
    assert last <= names_in_code(), last - names_in_code()


def test_every_invariant_has_a_test_in_the_default_suite() -> None:
    rows = [(row, re.findall(r"`(test_\w+)`", row)) for row in PAGE.splitlines()]
    unguarded = [row for row, tests in rows if tests and all(map(defined().__getitem__, tests))]
    assert unguarded == []
