"""Runs experiments on clusters with a bug: `python -m campaigns.planted --only store`."""

from __future__ import annotations

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib import resources
from pathlib import Path

from actors.hosts import ray_head
from campaigns.planted.bugs import EXPERIMENTS, VARIABLE
from cluster.lab.chaos.spec.experiment import read
from cluster.lab.results.claims import FAILED, PASSED, UNDECIDED
from cluster.machinery import config_files
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object

CLUSTER = ("--api-servers", "2", "--nodes", "2", "--no-metrics", "--no-ingress", "--wait", "5m")
DURATION_S = 25.0
RECOVERY = "25s"
"""Long enough for a correct cluster. A cluster with the bug may never recover."""
HOST_WIDE = ("cpu-busy", "memory-used")
"""These experiments run alone, because their faults would also affect other clusters."""
_CRASH = re.compile(r"\b(TypeError|AttributeError|NameError)\b.*")


def main() -> int:
    """Return the exit code, which is 1 if a bug was not found or a control did not pass."""
    parser = argparse.ArgumentParser(prog="scripts/chaos planted")
    parser.add_argument("--only", default="", metavar="TEXT", help="in the experiment or the bug")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--workers", type=int, default=1, help="concurrent clusters")
    parser.add_argument("--control", action="store_true", help="plant no bug, and expect Passed")
    options = parser.parse_args()
    chosen = [e for e, bug in sorted(EXPERIMENTS.items()) if options.only in f"{e}: {bug}"]
    if not chosen:
        parser.error(f"no experiment and no bug has {options.only!r} in it")
    check = partial(_passes_without_bug if options.control else _finds_bug, seed=options.seed)
    results = [check(name) for name in chosen if name in HOST_WIDE]
    with ThreadPoolExecutor(options.workers) as pool:
        results += pool.map(check, [name for name in chosen if name not in HOST_WIDE])
    return int(not all(results))


def _finds_bug(experiment: str, seed: int) -> bool:
    bug = EXPERIMENTS[experiment]
    result = _run(experiment, bug, seed)
    found = bool(result["verdict"] == FAILED)
    told = FAILED if found else f"NOT FOUND, {result['verdict']}"
    print(f"{experiment}: {bug}: {told}: {next(iter(result['reasons']), '')}", flush=True)
    return found


def _passes_without_bug(experiment: str, seed: int) -> bool:
    """Check that the shortened time limits alone do not fail the experiment on this host."""
    result = _run(experiment, "", seed)
    has_passed = bool(result["verdict"] == PASSED)
    reasons = [] if has_passed else result["reasons"]
    print(experiment, "control", result["verdict"], *reasons[:1], sep=": ", flush=True)
    return has_passed


def _run(experiment: str, bug: str, seed: int) -> Object:
    """Run an experiment on its own cluster with the bug planted, and return the result."""
    with tempfile.TemporaryDirectory(prefix="rk-") as home:
        return _run_in(Path(home), experiment, bug, seed)


def _run_in(home: Path, experiment: str, bug: str, seed: int) -> Object:
    file = home / f"{experiment}.yaml"
    file.write_bytes(_shortened(experiment))
    try:
        up = _raykube(home, bug, "up", "-q", "--kubeconfig", str(home / "kubeconfig"), *CLUSTER)
        if up.returncode:
            return _unknown(f"no cluster: {up.stderr.strip()}")
        run = _raykube(home, bug, "chaos", "run", str(file), "--seed", str(seed), "-o", "json")
        return _unknown(crash) if (crash := first_crash(home / "planted/logs")) else _result(run)
    finally:
        _raykube(home, bug, "down", "-q")


def first_crash(logs: Path) -> str:
    """Describe a programming error in the logs, or return "".

    A patch that no longer fits the code can fail an experiment for the wrong reason.
    """
    for log in sorted(logs.glob("*.log")):
        if crash := _CRASH.search(log.read_text(errors="replace")):
            return f"{log.stem} raised {crash[0]}; check that the patch still fits the code"
    return ""


def _shortened(experiment: str) -> bytes:
    """Return the experiment, shortened so that each of its faults occurs once."""
    file = resources.files("cluster.lab.chaos").joinpath("catalogue", f"{experiment}.yaml")
    document = config_files.parse(file.read_bytes(), experiment)
    spec = document["spec"]
    last_s = max(fault.after_s for fault in read(document).faults)
    spec["duration"] = f"{max(DURATION_S, last_s + 5):g}s"
    spec.setdefault("objectives", {})["recovery"] = RECOVERY
    return yaml_codec.encode(document)


def _result(run: subprocess.CompletedProcess[str]) -> Object:
    try:
        found: Object = json.loads(run.stdout)
    except ValueError:
        return _unknown(f"no result: {run.stderr.strip()}")
    if found["verdict"] == PASSED:
        found["reasons"] = [run.stderr.strip()]
    return found


def _unknown(reason: str) -> Object:
    return {"verdict": UNDECIDED, "reasons": [reason]}


def _raykube(home: Path, bug: str, *words: str) -> subprocess.CompletedProcess[str]:
    own = {"RAYKUBE_HOME": str(home), "RAYKUBE_NAME": "planted", VARIABLE: bug}
    own |= ray_head.disk_storage_environment(str(home / "ray-head"))
    command = [sys.executable, "-m", "campaigns.planted.command", *words]
    return subprocess.run(
        command, env=os.environ | own, capture_output=True, text=True, check=False
    )


if __name__ == "__main__":
    sys.exit(main())
