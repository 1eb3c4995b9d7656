"""An exported script removes its fault before it judges the operator."""

from __future__ import annotations

import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.lab.operator_tests import export
from cluster.lab.operator_tests.campaigns.cases import EXAMPLE, deletion
from cluster.lab.operator_tests.plans import Fail, Miss, Old, Plan, Stop

OBJECT = {"apiVersion": "a.example/v1", "kind": "App", "metadata": {"name": "a"}}


@pytest.mark.parametrize(
    ("plan", "events"),
    [
        (Miss(1, 1), "Hide create Remove delete get"),
        (Miss(2, 2), "create Hide delete Remove get"),
        (Old("before", 2, 2), "create delete Restart Remove get"),
        (Stop("create", "secrets", 1), "create delete Remove get"),
        (Fail(409, "create", "secrets", 1), "create delete Remove get"),
    ],
)
def test_prompts_surround_the_steps_of_a_fault(plan: Plan, events: str, tmp_path: Path) -> None:
    test: Any = SimpleNamespace(example=OBJECT, manifests=[])
    finding: Any = {"name": "bug", "details": [], "differences": []}
    script = export.files(test, finding, [EXAMPLE, deletion(OBJECT)], plan, [])[export.SCRIPT]
    # The script's prompts and its verbs of kubectl each begin a line of the error output.
    mocks = 'exec >&2; SETTLE=0; kubectl() { echo "$2" >&2; }; read() { echo; }\n'
    command = ["bash", "-c", mocks + script.decode(), "script", "context"]
    done = subprocess.run(command, capture_output=True, text=True, check=True, cwd=tmp_path)
    assert events in " ".join(line.partition(" ")[0] for line in done.stderr.splitlines())
