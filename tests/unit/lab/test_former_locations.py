"""The actor specs and envtest scripts that older releases wrote keep working."""

from __future__ import annotations

import subprocess
import sys

import pytest

from actors import component


@pytest.mark.parametrize(
    "stored",
    ["cluster.chaos.controller:ExperimentController", "cluster.stress.remote_watchers:Watchers"],
)
def test_a_stored_component_class_can_be_created(stored: str) -> None:
    assert type(component.call(stored)).__module__.startswith("cluster.lab.")


def test_an_envtest_script_finds_its_program() -> None:
    command = [sys.executable, "-P", "-m", "cluster.envtest", "kube-apiserver", "1", "--version"]
    assert subprocess.check_output(command).startswith(b"Kubernetes v1.")
