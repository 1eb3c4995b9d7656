"""`scripts/simulate hosts`."""

from __future__ import annotations

import json
import sys
from concurrent.futures import ProcessPoolExecutor

import click

from cluster.lab.simulation.__main__ import FORK, SEEDS, seed_range
from host_simulation.run import run_seed


@click.command()
@SEEDS
@click.option("--workers", default=1, show_default=True)
@click.option("--verbose", is_flag=True, help="also print the faults")
def main(seeds: str, workers: int, verbose: bool) -> None:
    """Simulate Ray's hosts. Prints one JSON line per seed and exits with 1 on a violation."""
    failed = 0
    with ProcessPoolExecutor(workers, FORK) as pool:
        for report in pool.map(run_seed, seed_range(seeds)):
            line = {"seed": report.seed, "violations": report.violations, "calls": report.calls}
            if verbose:
                line["faults"] = report.actions
            click.echo(json.dumps(line))
            failed += bool(report.violations)
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
