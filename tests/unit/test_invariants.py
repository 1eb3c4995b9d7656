"""Each test that states an invariant runs in the default suite, and names code that exists."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pytest
import syntax

ROOT = Path(__file__).parents[2]
LABEL = "Invariant: "
MORE = "mark.more"


class InvariantTest(NamedTuple):
    name: str
    statement: str
    is_default: bool


def invariant_tests_in(source: str) -> Iterator[InvariantTest]:
    tree = syntax.tree(source)
    assignments = [ast.unparse(node) for node in tree.body if isinstance(node, ast.Assign)]
    all_more = any(each.startswith("pytestmark") and MORE in each for each in assignments)
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef) and LABEL in (text := ast.get_docstring(node) or ""):
            is_more = all_more or any(ast.unparse(m).endswith(MORE) for m in node.decorator_list)
            yield InvariantTest(node.name, text.partition(LABEL)[2], not is_more)


@pytest.fixture(scope="module")
def invariant_tests() -> list[InvariantTest]:
    sources = (path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    tests = [test for source in sources if LABEL in source for test in invariant_tests_in(source)]
    assert len(tests) > 200
    return tests


def names_in_code() -> set[str]:
    """Return the names of modules, directories and their definitions."""
    tops = ("actors", "cluster", "raftstore", "tests/campaigns")
    paths = [path for top in tops for path in (ROOT / top).rglob("*")]
    sources = [path.read_text() for path in paths if path.suffix == ".py"]
    defined = re.findall(r"^ *(?:async )?(?:def|class) (\w+)", "\n".join(sources), re.MULTILINE)
    tests = "\n".join(path.read_text() for path in (ROOT / "tests").rglob("test_*.py"))
    return {*(path.stem for path in paths), *defined, *re.findall(r"def (test_\w+)", tests)}


def test_invariants_name_code_and_tests_that_exist(invariant_tests: list[InvariantTest]) -> None:
    paths = re.findall(r"`([\w./]+)`", " ".join(test.statement for test in invariant_tests))
    names = {re.split(r"[./]", path.removesuffix(".py").rstrip("/"))[-1] for path in paths}
    assert names - names_in_code() == set()


def test_every_invariant_is_in_the_default_suite(invariant_tests: list[InvariantTest]) -> None:
    assert [test.name for test in invariant_tests if not test.is_default] == []
