"""Compare our image store with containerd, on generated layers or registry responses."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import random
import shutil
import subprocess
import sys

from containerd import Containerd
from fuzz.container_images import (
    comparison,
    layer_cases,
    mock_registry,
    ours,
    peer,
    recordings,
    registry_cases,
)
from fuzz.container_images.mock_registry import MockRegistry

from cluster.engine.system import id_maps

_RECORDED_CASES = {"layers": 100, "registries": 130}


def main(argv: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="scripts/fuzz containers", description=__doc__)
    parser.add_argument("subject", choices=list(_RECORDED_CASES))
    parser.add_argument("--seed", type=int, help="the first seed (default: random)")
    parser.add_argument("--cases", type=int, default=300, help="the number of seeds")
    parser.add_argument("--record", action="store_true", help="save results for the test suite")
    options = parser.parse_args(argv)
    if os.geteuid() != 0 or not shutil.which("containerd"):
        parser.error("run as root, with containerd 2, ctr and busybox in PATH")
    version = subprocess.check_output(["containerd", "--version"], text=True).split()[2]
    if version.removeprefix("v").startswith("1."):
        parser.error(f"found containerd {version}; put containerd 2 and its ctr first in PATH")
    first = random.randrange(10**6) if options.seed is None else options.seed
    seeds = range(first, first + options.cases)
    if options.record:
        seeds = range(_RECORDED_CASES[options.subject])
    run_case = _run_layers if options.subject == "layers" else _run_pull
    lines = []
    failures = 0
    with contextlib.closing(Containerd()) as daemon, mock_registry.running() as mock:
        for seed in seeds:
            line, differences = run_case(daemon, mock, seed)
            lines.append(line)
            if differences:
                failures += 1
                replay = f"{parser.prog} {options.subject} --seed {seed} --cases 1"
                print(replay, *differences, sep="\n  ", flush=True)
    if options.record:
        recordings.save(options.subject, lines)
    print(f"from seed {seeds.start}: {failures} of {len(seeds)} differ from containerd {version}")
    return 1 if failures else 0


def _run_layers(daemon: Containerd, mock: MockRegistry, seed: int) -> tuple[str, list[str]]:
    """Return the recording of containerd's result, and a report if our result differs."""
    case = layer_cases.generate(seed)
    theirs = peer.unpack(daemon, mock, case)
    differences = [
        f"{view}: {difference}"
        for view, result in ours.unpack(case, daemon.folder, may_mount=True).items()
        for difference in comparison.compare_trees(theirs, result, id_maps.available())
    ]
    report = [*case.steps, *differences] if differences else []
    return recordings.encode_layers(seed, case, theirs), report


def _run_pull(daemon: Containerd, mock: MockRegistry, seed: int) -> tuple[str, list[str]]:
    """Return the recording of containerd's result, and a report if our result differs."""
    case = registry_cases.generate(seed)
    theirs = asyncio.run(peer.pull(daemon, mock, case))
    result = asyncio.run(ours.pull(mock, case, daemon.folder))
    differences = comparison.compare_pulls(case, theirs, result)
    report = [str(case), *differences] if differences else []
    return recordings.encode_pull(seed, case, theirs), report


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
