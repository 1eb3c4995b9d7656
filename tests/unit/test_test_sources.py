"""The sources of the tests are free of mistakes that let a test pass without running."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest
import syntax

TESTS = Path(__file__).parents[1]
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def mistakes(source: str) -> Iterator[str]:
    for node in ast.walk(syntax.tree(source)):
        if isinstance(node, FUNCTIONS):
            yield from unused_inner_functions(node)
        elif isinstance(node, ast.Attribute) and node.attr in ("skipif", "importorskip"):
            yield f"{node.lineno}: use pytest.mark.needs instead of {node.attr}"


def unused_inner_functions(outer: ast.FunctionDef | ast.AsyncFunctionDef) -> Iterator[str]:
    inner = [each for each in outer.body if isinstance(each, FUNCTIONS) and not each.decorator_list]
    if not inner:
        return
    used = {node.id for node in ast.walk(outer) if isinstance(node, ast.Name)}
    for function in inner:
        if function.name not in used:
            yield f"{function.lineno}: {outer.name} never runs its function {function.name}"


def test_every_test_runs_its_body_and_declares_why_it_may_be_skipped() -> None:
    sources = {path: path.read_text() for path in TESTS.rglob("*.py")}
    assert Path(__file__) in sources
    assert [f"{path}:{text}" for path in sources for text in mistakes(sources[path])] == []


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("def test(run):\n async def body(): ...", ["2: test never runs its function body"]),
        ("def test(run):\n async def body(): ...\n run(body)", []),
        ("pytest.mark.skipif(os.geteuid())", ["1: use pytest.mark.needs instead of skipif"]),
    ],
)
def test_mistakes_are_found(source: str, expected: list[str]) -> None:
    assert list(mistakes(source)) == expected
