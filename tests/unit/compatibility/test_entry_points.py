"""The names that older releases call, store or start still lead to code."""

from __future__ import annotations

import pkgutil
import subprocess
import sys

import pytest
import releases

from actors import component, entry_points

LISTED = [*entry_points.MOVED, *entry_points.CALLED, *entry_points.FIXED]


@pytest.mark.parametrize("name", [*entry_points.MOVED, *entry_points.CALLED])
def test_a_called_name_leads_to_a_function_or_class(name: str) -> None:
    assert callable(pkgutil.resolve_name(entry_points.current(name)))


@pytest.mark.parametrize("name", entry_points.FIXED)
def test_a_fixed_name_can_be_imported(name: str) -> None:
    assert pkgutil.resolve_name(name) is not None


def test_a_component_is_created_from_its_former_name() -> None:
    created = component.call("cluster.chaos.controller:ExperimentController")
    assert type(created).__module__ == "cluster.lab.chaos.controller"


@pytest.mark.needs("git-history")
@pytest.mark.parametrize("release", [*releases.RELEASES, "HEAD"])
def test_every_name_in_the_source_is_listed(release: str) -> None:
    pattern = r'"(cluster|actors|raftstore)(\.[a-z_0-9]+)+:[A-Za-z_]+"'
    commit = releases.RELEASES.get(release, release)  # HEAD will become a release too.
    command = ["git", "grep", "-ohE", pattern, commit, "--", "actors", "cluster", "raftstore"]
    output = subprocess.check_output(command, cwd=releases.PROJECT, text=True)
    names = {line.strip('"') for line in output.split()}
    assert names
    assert names - set(LISTED) == set()


def test_an_envtest_script_finds_its_program() -> None:
    command = [sys.executable, "-P", "-m", "cluster.envtest", "kube-apiserver", "1", "--version"]
    assert subprocess.check_output(command).startswith(b"Kubernetes v1.")
