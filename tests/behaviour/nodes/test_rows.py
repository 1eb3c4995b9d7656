"""The table of rows matches the marks of the tests."""

from __future__ import annotations

import ast

import syntax
from suite import table


def test_the_table_matches_the_test_markers() -> None:
    rows = table.collected()
    again = "run .venv/bin/python tests/behaviour/nodes/suite/table.py"
    assert table.PAGE.read_text() == table.page(rows), again
    assert len({row for row, _ in rows}) >= 150


def test_rows_for_other_directories_name_existing_tests() -> None:
    for row, test in table.ELSEWHERE.items():
        path, _, name = test.partition("::")
        tree = syntax.tree((table.TESTS / path).read_text())
        assert name in {n.name for n in ast.walk(tree) if isinstance(n, ast.FunctionDef)}, row
