"""The commands of `scripts/simulate` that simulate control planes."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import nullcontext
from functools import partial
from typing import Any

import click

from campaigns.simulations.controller_bugs import PLANTED, SCENARIO_OF
from campaigns.simulations.controller_bugs import planted as plant
from campaigns.simulations.scenarios import SCENARIOS, Scenario
from cluster.lab.search.shrinking import smallest
from cluster.lab.simulation import scheduling
from cluster.lab.simulation.__main__ import (
    FORK,
    SEEDS,
    experiment,
    print_report,
    run_seeds,
    seed_range,
)
from cluster.lab.simulation.run import Report, run_seed
from cluster.lab.simulation.schedules import AT_RANDOM, AtRandom, Schedule
from cluster.lab.simulation.whole_cluster import WholeCluster
from cluster.lab.simulation.world import World

FAULTS = click.option("--faults", default="", metavar="N,N", help="only these of a seed's faults")
SHRINK = click.option("--shrink", is_flag=True, help="find a minimal set of faults that fails")
BARE = click.argument("bare", default="", metavar="")
"""The seeds as a positional argument, which earlier releases accepted instead of `--seeds`."""


@click.group()
def main() -> None:
    """Deterministic simulation of whole control planes."""


@main.command()
@SEEDS
@BARE
@click.option("--workers", default=1, show_default=True)
@click.option("--verbose", is_flag=True, help="also print faults and user actions")
@click.option("--bug", default="", help="plant this bug")
@FAULTS
@SHRINK
@click.option("--scenario", type=click.Choice([*SCENARIOS]), help="replaces the random faults")
def controllers(seeds: str, bare: str, **options: Any) -> None:
    """Simulate control planes. Prints one JSON line per seed and exits with 1 on a violation."""
    _run(World, bare or seeds, **options)


@main.command()
@SEEDS
@click.option("--workers", default=1, show_default=True)
@click.option("--verbose", is_flag=True, help="also print faults and user actions")
@click.option("--bug", default="", help="plant this bug")
@FAULTS
@SHRINK
def cluster(seeds: str, **options: Any) -> None:
    """Like `controllers`, but with a three-member store that is also subject to faults."""
    _run(WholeCluster, seeds, **options)


main.add_command(experiment)


def _run(
    kind: type[World], seeds: str, workers: int, verbose: bool, bug: str, faults: str, shrink: bool,
    scenario: str | None = None,
) -> None:  # fmt: skip
    if scenario and (faults or shrink):
        raise click.UsageError("--scenario has no random faults: omit --faults and --shrink")
    schedule: Schedule = Scenario(scenario) if scenario else AT_RANDOM
    if faults:
        schedule = AtRandom([int(number) for number in faults.split(",")])

    def tell(report: Report) -> bool:
        failed = print_report(report, verbose)
        if failed and shrink:
            print_report(_shrunk(report, kind, bug), verbose=True)
        return failed

    work = partial(run_with, bug, kind=kind, schedule=schedule)
    run_seeds(seed_range(seeds), workers, work, tell)


def _shrunk(report: Report, kind: type[World], bug: str) -> Report:
    """Find a minimal subset of a failed run's faults that still fails, and return its report."""

    def run(numbers: Sequence[int]) -> Report:
        return run_with(bug, report.seed, kind, AtRandom(numbers))

    return run(smallest(range(1, len(report.faults) + 1), lambda some: bool(run(some).violations)))


@main.command()
@SEEDS
@BARE
@click.option("--workers", default=1, show_default=True)
def scheduler(seeds: str, bare: str, workers: int) -> None:
    """Simulate competing schedulers. Prints one JSON line per seed and exits with 1 on a
    violation.
    """
    numbers = seed_range(bare or seeds)
    failed = bindings = 0
    with ProcessPoolExecutor(workers, FORK) as pool:
        for report in pool.map(scheduling.run_seed, numbers):
            line = {"seed": report.seed, "violations": report.violations}
            line |= {"bindings": report.bindings, "faults": len(report.faults)}
            click.echo(json.dumps(line | {"trace": report.trace_hash, "replay": report.replay}))
            failed += bool(report.violations)
            bindings += report.bindings
    click.echo(json.dumps({"seeds": len(numbers), "bindings": bindings, "failed": failed}))
    sys.exit(1 if failed else 0)


@main.command("controllers-planted")
@click.option("--seeds", default=60, show_default=True, help="number of seeds to try per bug")
@click.option("--only", default="", help="plant only bugs whose name contains this")
@click.option("--workers", default=1, show_default=True)
def controllers_planted(seeds: int, only: str, workers: int) -> None:
    """Plant bugs one at a time. Prints one JSON line per bug and exits with 1 if one is missed."""
    names = [name for name in PLANTED if only in name]
    with ProcessPoolExecutor(workers, FORK) as pool:
        found = sum(map(_tell_found, names, pool.map(partial(find, seeds), names)))
    click.echo(json.dumps({"bugs": len(names), "found": found}))
    sys.exit(0 if names and found == len(names) else 1)


def run_with(
    bug: str, seed: int, kind: type[World] = World, schedule: Schedule = AT_RANDOM
) -> Report:
    with plant(bug) if bug else nullcontext():
        return run_seed(seed, kind, schedule)


def find(seeds: int, bug: str) -> Report | None:
    """Return the report of the first seed that fails with a deliberate bug, and only with it."""
    schedule = Scenario(SCENARIO_OF[bug]) if bug in SCENARIO_OF else AT_RANDOM
    for seed in range(1, seeds + 1):
        if (report := run_with(bug, seed, schedule=schedule)).violations:
            if (control := run_seed(seed, schedule=schedule)).violations:
                raise RuntimeError(f"`{control.replay}` fails without a bug: {control.violations}")
            return report
    return None


def _tell_found(name: str, report: Report | None) -> bool:
    line = {"bug": name, "seed": report.seed if report else None}
    if report is not None:
        replay = f"{report.replay} --bug {shlex.quote(name)}"
        line |= {"shown": report.violations[0][:200], "replay": replay}
    click.echo(json.dumps(line))
    return report is not None


if __name__ == "__main__":
    main()
