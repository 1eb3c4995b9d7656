"""The pytest plugin, in a user's project that is run by a separate pytest process."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from patience import seconds

pytestmark = pytest.mark.needs("control-plane")

UNRELATED = """
import sys
import pytest

def test_nothing_heavy_is_imported(request):
    assert request.config.pluginmanager.has_plugin("raykube.testing.fixtures")
    assert not {"actors", "raftstore", "raykube._api", "ray"} & set(sys.modules)

@pytest.fixture
def kube():
    return "a fixture of another plugin"

def test_failure_with_a_foreign_fixture(kube):
    assert not kube
"""
FAILING = """
POD = '''
apiVersion: v1
kind: Pod
metadata:
  name: web
  annotations: {raykube.dev/simulate: '{logs: {lines: [listening on 80]}}'}
spec: {containers: [{name: server, image: web}]}
'''

def test_fails(kube, kube_namespace):
    kube.apply(POD, kube_namespace)
    kube.wait_ready("pod", "web", kube_namespace)
    kube.wait("pod", "web", lambda _: kube.list("events", kube_namespace), kube_namespace)
    kube.wait("pod", "web", lambda _: kube.logs("web", kube_namespace), kube_namespace)
    assert False

def test_fails_in_its_own_namespace(kube):
    with kube.namespace("own"):
        assert False

def test_fails_without_a_namespace(kube):
    assert False
"""


def run_pytest(directory: Path, tests: str, *arguments: str, **environment: str) -> str:
    (directory / "test_mine.py").write_text(tests)
    others = ("-p", "no:schemathesis", "-p", "no:hypothesispytest")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *others, *arguments],
        cwd=directory,
        env=os.environ | environment,
        capture_output=True,
        text=True,
        timeout=seconds(120),
    )
    return done.stdout + done.stderr


def test_the_entry_point_and_the_conftest_line_leave_unrelated_tests_alone(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["raykube.testing.fixtures"]\n')
    (tmp_path / "cluster.py").write_text("raise SystemExit('a module of the user')\n")
    output = run_pytest(tmp_path, UNRELATED, "-Werror")
    assert "1 failed, 1 passed" in output, output
    assert "raykube: namespace" not in output


@pytest.mark.more
def test_the_conftest_line_works_without_entry_points(tmp_path: Path) -> None:
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["raykube.testing.fixtures"]\n')
    output = run_pytest(tmp_path, UNRELATED, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert "1 failed, 1 passed" in output, output


@pytest.mark.more
def test_a_failed_test_shows_the_events_and_logs_of_its_namespace(tmp_path: Path) -> None:
    for name in ("actors.py", "cluster.py"):
        (tmp_path / name).write_text("raise SystemExit('a module of the user')\n")
    output = run_pytest(tmp_path, FAILING, PYTHONPATH=str(tmp_path))
    assert "3 failed" in output, output
    for namespace in ("test-", "own-", "default"):
        assert output.count(f"raykube: namespace {namespace}") == 1, output
    assert "web: Running, ready" in output
    assert "Normal Pod test-" in output
    assert "Log of web/server:\n  listening on 80" in output
