"""Every kubectl command that sends requests is named in the docstring of a test that runs it."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.needs("kubectl")

COVERED = [
    " ".join(text.split())
    for path in Path(__file__).parents[1].rglob("test_*.py")
    for text in re.findall(r"Covers kubectl\s([^.]+)\.", path.read_text())
]
SILENT = {"completion", "config", "kuberc", "options", "plugin", "alpha", "kubectl", "help"}


def commands(*of: str) -> set[str]:
    """Return the commands that `kubectl OF --help` lists."""
    kubectl = shutil.which("kubectl")
    assert kubectl is not None
    said = subprocess.run([kubectl, *of, "--help"], capture_output=True, text=True).stdout
    listed = said.partition("Available Commands:")[2] if of else said
    return set(re.findall(r"^  ([a-z][a-z-]+) +\S", listed, re.M)) - SILENT


def words(first: str = "") -> set[str]:
    """Return the covered commands, or with `first` the subcommands of that command."""
    found: set[str] = set()
    for row in COVERED:
        for part in row.split(", "):
            head, _, rest = part.partition(" ")
            if not first:
                found.add(head)
            elif row.startswith(first + " "):
                found.add(rest.split(" ")[0] if head == first else head)
    return found


def test_every_kubectl_command_has_a_test() -> None:
    assert len(COVERED) > 60
    assert commands() - words() == set()


@pytest.mark.parametrize("of", ["create", "set", "rollout", "auth", "apply", "certificate"])
def test_every_kubectl_subcommand_has_a_test(of: str) -> None:
    below = commands(of)
    assert below
    assert below - words(of) == set()
