"""Keeps the host of a cluster busy, as an experiment with the action CPU.

Prints a JSON line with the restarts of components and the leader changes of each kind. The exit
code is 1 unless the experiment passed and no kind changed its leader more than once.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections import Counter

import click

from actors import discovery
from campaigns.experiments import perform, print_line
from cluster.lab.results.chart import leader_changes
from cluster.lab.results.claims import PASSED


def _restarts(folder: str) -> int:
    return sum(entry.get("restarts", 0) for entry in discovery.read(folder).values())


@click.command()
@click.argument("folder")
@click.option("--processes", default=30, show_default=True)
@click.option("--minutes", default=10.0, show_default=True)
def main(folder: str, processes: int, minutes: float) -> None:
    duration, before = f"{minutes:g}m", _restarts(folder)
    fault = {"action": "CPU", "target": {"kind": "node"}, "processes": processes}
    faults = [fault | {"after": "0s", "for": duration}]
    spec = {"duration": duration, "load": {"clients": 0}, "faults": faults}
    result = asyncio.run(perform(folder, "busy", spec))
    changes = Counter(change["kind"] for change in leader_changes(result))
    print_line({
        "processes": processes, "processors": os.cpu_count(), "minutes": minutes,
        "restarts": _restarts(folder) - before, "leader_changes": changes,
        "reasons": result["reasons"],
    })  # fmt: skip
    sys.exit(result["verdict"] != PASSED or max(changes.values(), default=0) > 1)


if __name__ == "__main__":
    main()
