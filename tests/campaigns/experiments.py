"""Runs the experiments of campaigns, and deploys their applications."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

from cluster.lab.chaos import execution
from cluster.lab.chaos.spec import experiment
from cluster.lab.results import runs
from cluster.lab.results.records import Result
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object


async def perform(
    folder: str, name: str, spec: Object, observer: execution.Observer | None = None
) -> Result:
    """Run an experiment on the cluster in `folder`, which then lists it among its runs."""
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    document = {**head, "metadata": {"name": name}, "spec": spec}
    source = yaml_codec.encode(document)
    request = execution.Request(experiment.read(document), 1, source, f"scripts/chaos {name}")
    with runs.turn(folder):
        return await execution.perform(folder, request, _say, observer)


def _say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def kubectl(folder: str, *arguments: str, manifest: Any = None) -> str:
    """Return the output of kubectl. Raises SystemExit if it fails."""
    command = ["kubectl", "--kubeconfig", str(Path(folder, "kubeconfig")), *arguments]
    done = subprocess.run(command, input=json.dumps(manifest), capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"kubectl {' '.join(arguments)} failed: {done.stdout}{done.stderr}")
    return done.stdout


def print_line(line: Object) -> None:
    print(json.dumps(line), flush=True)
