"""The commands of `scripts/simulate` that simulate the store.

The commands are `store`, `lost-disks` and `planted`. See docs/internals/simulation.md.
"""

from __future__ import annotations

import multiprocessing
import sys
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import nullcontext
from functools import partial

import click

from campaigns.simulations.store_bugs import PLANTED
from campaigns.simulations.store_bugs import planted as plant
from campaigns.simulations.store_bugs.overrides import FORMER_NAMES, OVERRIDES, without
from raftstore.simulation.run import Report, run_seed

_FORK = multiprocessing.get_context("fork")
"""Workers that start in another way, the default since Python 3.14, cannot import this module."""


@click.group()
def main() -> None:
    """Simulate the store deterministically under seeded faults, and check its guarantees."""


@main.command()
@click.option("--seeds", required=True, help="an inclusive range A..B, or one seed")
@click.option("--members", default=3, type=click.Choice([3, 5]), show_default=True)
@click.option("--workers", default=1, show_default=True)
@click.option("--bug", default="", help="plant this bug")
@click.option(
    "--without",
    "removed",
    multiple=True,
    type=click.Choice([*OVERRIDES, *FORMER_NAMES, "all"]),
    help="switch off this override of PySyncObj",
)
def store(seeds: str, members: int, workers: int, bug: str, removed: tuple[str, ...]) -> None:
    """Simulate the store with each seed. Exit with status 1 if there is a violation."""
    numbers = _parse_seeds(seeds)
    with ProcessPoolExecutor(workers, _FORK) as pool:
        reports = pool.map(partial(run_with, bug, members, removed=removed), numbers)
        failed = sum(_tell(report, bug, removed) for report in reports)
    click.echo(f"{len(numbers)} seeds, {failed} with violations")
    sys.exit(1 if failed else 0)


@main.command()
@click.option("--seeds", default=200, show_default=True, help="the number of seeds to try per bug")
@click.option("--only", default="", help="plant only bugs whose name contains this text")
@click.option("--members", default=3, type=click.Choice([3, 5]), show_default=True)
@click.option("--workers", default=1, show_default=True)
def planted(seeds: int, only: str, members: int, workers: int) -> None:
    """Inject known bugs one at a time. Exit with status 1 if the simulation misses any of them."""
    names = [name for name in PLANTED if only in name]
    with ProcessPoolExecutor(workers, _FORK) as pool:
        found = sum(map(_tell_found, names, pool.map(partial(find, seeds, members), names)))
    click.echo(f"{found} of {len(names)} planted bugs found")
    sys.exit(0 if names and found == len(names) else 1)


@main.command("lost-disks")
@click.option("--seeds", required=True, help="an inclusive range A..B, or one seed")
def lose_disks(seeds: str) -> None:
    """Wipe members, including majorities, and stop at the first seed that loses a write."""
    from campaigns.simulations import lost_disks

    for seed in (numbers := _parse_seeds(seeds)):
        lost_disks.run_seed(seed)
    click.echo(f"{len(numbers)} seeds, no write lost")


def _parse_seeds(seeds: str) -> range:
    first, _, last = seeds.partition("..")
    return range(int(first), int(last or first) + 1)


def run_with(bug: str, members: int, seed: int, removed: Sequence[str] = ()) -> Report:
    overrides = OVERRIDES if "all" in removed else removed
    with plant(bug) if bug else nullcontext(), without(overrides):
        return run_seed(seed, members)


def find(seeds: int, members: int, bug: str) -> Report | None:
    """Run each seed with a deliberate bug, and return the first failing run's report."""
    reports = (run_with(bug, members, seed) for seed in range(1, seeds + 1))
    return next((report for report in reports if report.violations), None)


def _tell_found(name: str, report: Report | None) -> bool:
    if report is None:
        click.echo(f"{name}: NOT FOUND")
    else:
        click.echo(f"{name}: found by seed {report.seed}: {report.violations[0][:200]}")
        click.echo(f"  replay: {_replay(report, name)}")
    return report is not None


def _tell(report: Report, bug: str, removed: Sequence[str]) -> bool:
    click.echo(
        f"seed {report.seed}: {report.answered} of {report.calls} calls answered, "
        f"{report.revisions} revisions, {report.leases} leases, trace {report.trace_hash}"
    )
    if report.violations:
        click.echo("\n".join(f"  {fault}" for fault in report.faults))
        click.echo("\n".join(f"  VIOLATION {text}" for text in report.violations[:10]))
        click.echo(f"  replay: {_replay(report, bug, removed)}")
    return bool(report.violations)


def _replay(report: Report, bug: str, removed: Sequence[str] = ()) -> str:
    options = [f"--bug '{bug}'"] if bug else []
    return " ".join([report.replay, *options, *(f"--without {name}" for name in removed)])


if __name__ == "__main__":
    main()
