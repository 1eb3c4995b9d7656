"""Plots how wall time, CPU time and memory grow with the number of nodes.

usage: scripts/bench growth [--nodes 100,1000,5000] [--pods-per-node 2] [--hosts 3] [--plot FILE]

For each number a cluster of its own over emulated hosts (root is needed), as `scripts/stress` makes
it. Processor time and memory are those of the whole machine, the load generator's too.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from whole import used_mb

Row = dict[str, Any]
PHASES = {"nodes Ready": "nodes become Ready", "by the scheduler": "pods are bound and Running"}


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--nodes", default="100,1000,5000")
    parser.add_argument("--pods-per-node", type=int, default=2)
    parser.add_argument("--hosts", default="3")
    parser.add_argument("--plot")
    given = parser.parse_args()
    rows = []
    for nodes in map(int, given.nodes.split(",")):
        rows.append(_measure(nodes, nodes * given.pods_per_node, given.hosts))
        print(json.dumps(rows[-1]), flush=True)
    if given.plot:
        _draw(rows, given.pods_per_node, given.plot)


def _measure(nodes: int, pods: int, hosts: str) -> Row:
    """Measure wall time (`s`) and `cpu_s` by phase, and added memory (`mb`) with all pods
    running.
    """
    before_mb = used_mb()
    command = [sys.executable, str(Path(__file__).with_name("stress.py")), "--hosts", hosts]
    command += ["--nodes", str(nodes), "--pods", str(pods), "--scheduled"]
    told = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    found = [json.loads(line) for line in told.splitlines() if line.startswith('{"figure"')]
    phases = {name: row for name in PHASES for row in found if row["figure"].endswith(name)}
    return {
        "nodes": nodes,
        "pods": pods,
        "s": {name: row["raykube"] for name, row in phases.items()},
        "cpu_s": {name: round(_cpu_s(row), 1) for name, row in phases.items()},
        "mb": round(phases["by the scheduler"]["used_mb"] - before_mb),
    }


def _cpu_s(row: Row) -> float:
    return float(row["cpu_s"] + row["cpu_s_of_others"])


def _draw(rows: Sequence[Row], pods_per_node: int, path: str) -> None:
    import matplotlib.pyplot as plt

    plt.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "raykube", "font.size": 10})
    figure, (time, processor, memory) = plt.subplots(1, 3, figsize=(11, 3.6), layout="constrained")
    nodes = [row["nodes"] for row in rows]
    for axes, key, title in ((time, "s", "Time (s)"), (processor, "cpu_s", "Processor time (s)")):
        for name, label in PHASES.items():
            axes.plot(nodes, [row[key][name] for row in rows], marker="o", label=label)
        axes.set_title(title)
    time.legend()
    memory.plot(nodes, [row["mb"] / 1000 for row in rows], marker="o")
    memory.set_title("Memory (GB)")
    for axes in (time, processor, memory):
        axes.set(xlabel=f"nodes, with {pods_per_node} pods each", xlim=0, ylim=0)
        axes.grid(alpha=0.3)
    figure.savefig(path, metadata={"Date": None})


if __name__ == "__main__":
    main()
