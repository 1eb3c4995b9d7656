"""Measures the time and memory that checking a workload's history needs, including its loading."""

from __future__ import annotations

import argparse
import json
import pickle
import subprocess
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from model_histories import generate

from cluster.lab.chaos.consistency import checker_process
from cluster.lab.verify.consistency.operations import Operation

# The checker reports its own peak, because ru_maxrss includes the memory of the parent.
MEASURED = f"""
import re, runpy, sys, time
runpy.run_module({checker_process.__name__!r}, run_name="__main__")
peak = re.search(r"VmHWM:\\s*(\\d+)", open("/proc/self/status").read())[1]
print(time.process_time(), peak, file=sys.stderr)
"""


def with_stale_read(kind: str, history: list[Operation]) -> list[Operation]:
    """Make the last read miss data."""
    if kind == "set":
        return [*history[:-1], replace(history[-1], result=history[-1].result[100:])]
    late_s = len(history) + 100
    if kind == "register":
        return [*history, Operation(0, "read", ["k0"], late_s, late_s)]
    return [
        *history,
        Operation(0, "transact", [[["read", "k3", None]]], late_s, late_s, "ok", [[]]),
    ]


def measure(kind: str, history: list[Operation]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        checker_process.write_history(path := Path(directory, "history"), history)
        arguments = str(path), kind, "strict-serializable", "600", str(1 << 30)
        begun_s = time.monotonic()
        command = [sys.executable, "-c", MEASURED, *arguments]
        done = subprocess.run(command, capture_output=True, check=True)
        elapsed_s = time.monotonic() - begun_s
    cpu_s, peak_kib = map(float, done.stderr.split())
    costs = {
        "seconds": round(elapsed_s, 1),
        "cpu_seconds": round(cpu_s, 1),
        "MiB": peak_kib // 1024,
    }
    print(
        json.dumps({"kind": kind, **costs, "result": pickle.loads(done.stdout).summary}), flush=True
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--operations", type=int, default=100_000)
    count = parser.parse_args().operations
    for name in ("set", "register", "list-append"):
        measure(name, correct := generate(name, count))
        measure(name, with_stale_read(name, correct))
