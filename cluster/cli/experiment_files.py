"""Experiments as commands name them: by a file, or by a name of the catalogue."""

from __future__ import annotations

import os
from importlib import resources
from importlib.resources.abc import Traversable
from pathlib import Path

from cluster.chaos import experiment as experiments
from cluster.cli.errors import USAGE, CommandError
from cluster.machinery import config_files
from cluster.machinery.meta import Object


def catalogue() -> dict[str, Traversable]:
    files = resources.files("cluster.chaos").joinpath("catalogue").iterdir()
    named = {file.name.removesuffix(".yaml"): file for file in files if file.name.endswith(".yaml")}
    return dict(sorted(named.items()))


def find(experiment: str) -> Traversable:
    """Raises CommandError."""
    if os.path.isfile(experiment):
        return Path(experiment)
    known = catalogue()
    if experiment not in known:
        hint = "`raykube chaos list` shows those that come with raykube"
        raise CommandError(f"no file and no experiment {experiment!r}", hint=hint, code=USAGE)
    return known[experiment]


def read(
    file: Traversable, duration: str | None = None, writes: float | None = None
) -> experiments.Experiment:
    """`duration` and `writes` a second replace its own. Raises CommandError."""
    directory = os.path.dirname(os.path.abspath(str(file)))

    def use(document: Object) -> experiments.Experiment:
        if isinstance(spec := document.get("spec"), dict):
            _override(spec, duration, writes)
        return experiments.read(document, directory)

    try:
        return config_files.read(file.read_bytes(), str(file), use)
    except (OSError, ValueError) as error:
        hint = "`raykube chaos show store-leader-killed` prints one to start from"
        raise CommandError(str(error), hint=hint, code=USAGE) from None


def _override(spec: Object, duration: str | None, writes: float | None) -> None:
    if duration is not None:
        spec["duration"] = duration
    if writes is not None and isinstance(load := spec.get("load") or {}, dict):
        spec["load"] = load | {"writesPerSecond": writes}
