"""Finds and reads experiments by file path or by their name in the catalogue."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil
import tempfile
import time
from collections.abc import Iterator
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path

import click

from cluster.cli.errors import USAGE, CommandError
from cluster.handle.user_functions import CALLER
from cluster.lab.chaos.consistency import client_options
from cluster.lab.chaos.mesh import files as mesh_files
from cluster.lab.chaos.mesh import values
from cluster.lab.chaos.mesh.translation import Translation
from cluster.lab.chaos.spec import experiment as experiments
from cluster.machinery.meta import Object


def catalogue() -> dict[str, Traversable]:
    files = resources.files("cluster.lab.chaos").joinpath("catalogue").iterdir()
    named = {file.name.removesuffix(".yaml"): file for file in files if file.name.endswith(".yaml")}
    return dict(sorted(named.items()))


def descriptions() -> dict[str, str]:
    """Return the description of each experiment of the catalogue."""
    return {name: read(file).description for name, file in catalogue().items()}


def find(experiment: str) -> Traversable:
    """Return the file of an experiment. Raises CommandError if there is none."""
    if os.path.isfile(experiment):
        return Path(experiment)
    known = catalogue()
    if experiment not in known:
        hint = "`raykube chaos list` lists the built-in experiments"
        raise CommandError(f"no file and no experiment {experiment!r}", hint=hint, code=USAGE)
    return known[experiment]


def read(
    file: Traversable, duration: str | None = None, writes: float | None = None, directory: str = ""
) -> experiments.Experiment:
    """Read an experiment. Raises CommandError.

    `duration` and `writes` (per second) override the values in the file.
    """
    if translated := _translate(file, duration):
        if writes is not None:
            raise CommandError("--writes needs a load, which Chaos Mesh's files lack", code=USAGE)
        for warning in translated.warnings:
            click.echo(f"warning: {warning}", err=True)
        return translated.experiment
    directory = directory or os.path.dirname(os.path.abspath(str(file)))

    def use(document: Object) -> experiments.Experiment:
        if isinstance(spec := document.get("spec"), dict):
            _override(spec, duration, writes)
        return experiments.read(document, directory)

    try:
        return client_options.read_file(file.read_bytes(), str(file), "workloads", use)
    except (OSError, ValueError) as error:
        hint = "`raykube chaos show store-leader-killed` prints one to start from"
        raise CommandError(str(error), hint=hint, code=USAGE) from None


@contextlib.contextmanager
def as_experiment(file: Traversable) -> Iterator[Path]:
    """Yield the path of an Experiment file, translating a Chaos Mesh file first if necessary."""
    if translated := _translate(file, None):
        with tempfile.TemporaryDirectory() as directory:
            path = Path(directory, file.name)
            path.write_text(json.dumps(translated.document), encoding="utf-8")
            yield path
    else:
        with resources.as_file(file) as path:
            yield path


def _translate(file: Traversable, duration: str | None) -> Translation | None:
    """Translate a Chaos Mesh file, or return None for any other file. Raises CommandError."""
    try:
        if not (parts := mesh_files.documents(file.read_bytes(), str(file))):
            return None
        duration_s = values.period(duration, "--duration")
        return mesh_files.translate(parts, str(file), time.time(), duration_s)
    except (OSError, ValueError) as error:
        raise CommandError(str(error), code=USAGE) from None


def _override(spec: Object, duration: str | None, writes: float | None) -> None:
    if duration is not None:
        spec["duration"] = duration
    if writes is not None and isinstance(load := spec.get("load") or {}, dict):
        spec["load"] = load | {"writesPerSecond": writes}


def missing(experiment: experiments.Experiment) -> Iterator[str]:
    """Yield a message for each file or program that the checks and workloads need and lack."""
    directory = experiment.directory or ""

    def exists(name: str) -> bool:
        return os.path.exists(name) or os.path.exists(os.path.join(directory, name))

    for check in experiment.checks:
        file = check.python.rpartition(":")[0]
        if file and not (file.startswith(CALLER) or exists(file)):
            yield f"check {check.name}: {os.path.join(directory, file)} does not exist"
        for program in check.command[:1]:
            if not (exists(program) or shutil.which(program, path=check.env.get("PATH"))):
                yield f"check {check.name}: the program {program} was not found"
        for script in check.command[1:2]:
            if re.fullmatch(r"[\w./-]+\.(py|sh)", script) and not exists(script):
                yield f"check {check.name}: {os.path.join(directory, script)} does not exist"
    for workload in experiment.workloads:
        for path in (os.path.join(directory, name) for name in workload.files):
            if not os.path.exists(path):
                yield f"workload {workload.name}: {path} does not exist"
