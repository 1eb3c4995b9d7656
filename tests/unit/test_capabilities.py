"""Declared capabilities select, skip and fail tests, in a pytest run of their own."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from patience import seconds

import capabilities
from capabilities.catalogue import CAPABILITIES, PROJECT

SUITE = """
import contextlib, subprocess, pytest
from capabilities import NOT_APPLICABLE, fixture_needs

@pytest.fixture
@fixture_needs("etcd")
def server(): raise AssertionError("the fixture of a skipped test was set up")

def test_plain(): pass
def test_program(server): pass
def test_same_program(server): pass
@pytest.mark.needs("chromium", "published-histories")
def test_feature(): pass
def test_not_applicable(): pytest.skip(NOT_APPLICABLE + "not in this mode")
def test_own_skip(): pytest.skip("no reason")
def test_undeclared():
    with contextlib.suppress(OSError):
        subprocess.run(["helm"])
"""


def run(directory: Path, *arguments: str, **variables: str) -> str:
    """Run the suite on a host without any programs, and return the output."""
    (directory / "test_suite.py").write_text(SUITE)
    variables |= {
        "PATH": str(directory),
        "PYTHONPATH": str(PROJECT / "tests"),
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
    }
    command = [sys.executable, "-m", "pytest", "-v", "-p", "capabilities.plugin", *arguments]
    return subprocess.run(
        command, cwd=directory, env=variables, capture_output=True, text=True, timeout=seconds()
    ).stdout


def outcomes(output: str) -> dict[str, str]:
    return dict(re.findall(r"^test_suite.py::test_(\w+) ([A-Z]+)", output, re.MULTILINE))


def test_skips_are_grouped_with_their_remedies(tmp_path: Path) -> None:
    output = run(tmp_path)
    assert re.search(r"^ +2 needs etcd: .* install etcd-server$", output, re.MULTILINE)
    assert "1 needs published-histories: set RAYKUBE_HISTORIES" in output


def test_ci_allows_a_skip_only_for_a_missing_feature(tmp_path: Path) -> None:
    assert outcomes(run(tmp_path, "-k", "not undeclared", CI="true")) == {
        "plain": "PASSED",
        "program": "ERROR",
        "same_program": "ERROR",
        "feature": "SKIPPED",
        "not_applicable": "SKIPPED",
        "own_skip": "FAILED",
    }


def test_quick_tests_declare_nothing_and_must_start_no_program(tmp_path: Path) -> None:
    output = run(tmp_path, "--quick")
    assert set(outcomes(output)) == {"plain", "not_applicable", "own_skip", "undeclared"}
    assert outcomes(output)["undeclared"] == "FAILED"
    assert 'add @pytest.mark.needs("helm")' in output


def test_programs_are_listed_only_for_selected_tests_that_can_run(tmp_path: Path) -> None:
    run(tmp_path, "--collect-only", "--list-programs=all")
    run(tmp_path, "--collect-only", "--list-programs=some", "-k", "plain")
    assert (tmp_path / "all").read_text() == "etcd"
    assert (tmp_path / "some").read_text() == ""


def test_all_prerequisites_are_defined() -> None:
    assert set(capabilities.expand(CAPABILITIES)) == set(CAPABILITIES)
