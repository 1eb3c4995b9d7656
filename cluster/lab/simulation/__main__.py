"""`python -m cluster.lab.simulation` simulates an experiment, for `raykube chaos simulate`."""

from __future__ import annotations

import json
import multiprocessing
import shlex
import sys
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import click

from cluster.lab.chaos.spec.experiment import read
from cluster.lab.simulation.experiments import OfExperiment, refusals
from cluster.lab.simulation.run import Report, run_seed
from cluster.lab.simulation.whole_cluster import WholeCluster
from cluster.machinery import config_files

SEEDS = click.option("--seeds", default="1..20", show_default=True, help="A..B, or one seed")
FORK = multiprocessing.get_context("fork")
"""Workers that start in another way, the default since Python 3.14, cannot import this module."""


@click.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@SEEDS
@click.option("--workers", default=1, show_default=True)
@click.option("--verbose", is_flag=True, help="also print faults and user actions")
def experiment(file: Path, seeds: str, workers: int, verbose: bool) -> None:
    """Simulate a whole cluster with the faults of a `raykube chaos` experiment."""
    try:
        found = config_files.read(file.read_bytes(), str(file), read)
    except ValueError as error:
        raise click.ClickException(str(error)) from None
    if refused := [*refusals(found)]:
        raise click.ClickException(f"{file}: {'; '.join(refused)}")
    schedule = OfExperiment(found, f"scripts/simulate experiment {shlex.quote(str(file))} --seeds ")
    work = partial(run_seed, kind=WholeCluster, schedule=schedule)
    run_seeds(seed_range(seeds), workers, work, partial(print_report, verbose=verbose))


def seed_range(seeds: str) -> range:
    first, _, last = seeds.partition("..")
    try:
        return range(int(first), int(last or first) + 1)
    except ValueError:
        raise click.ClickException(f"--seeds: {seeds!r} is neither A..B nor a number") from None


def run_seeds(
    numbers: range, workers: int, work: Callable[[int], Report], tell: Callable[[Report], bool]
) -> None:
    with ProcessPoolExecutor(workers, FORK) as pool:
        failed = sum(map(tell, pool.map(work, numbers)))
    click.echo(json.dumps({"seeds": len(numbers), "failed": failed}))
    sys.exit(1 if failed else 0)


def print_report(report: Report, verbose: bool) -> bool:
    line = {
        "seed": report.seed, "violations": report.violations, "undecided": report.undecided,
        "revisions": report.revisions,
        "faults": len(report.faults), "actions": len(report.actions),
        "settled_s": round(report.settled_s, 1), "trace": report.trace_hash,
        "replay": report.replay,
    }  # fmt: skip
    click.echo(json.dumps(line))
    if verbose:
        click.echo("\n".join([*map(str, report.faults), *report.actions]))
    return bool(report.violations or report.undecided)


if __name__ == "__main__":
    experiment()
