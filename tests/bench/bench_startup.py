"""The startup time of `raykube up` with defaults, and the idle cluster's CPU usage and memory.

usage: scripts/bench startup [--peer PROGRAM] [--rounds 5] [--seconds 15]

--peer: the `raykube` program of another installation, such as an earlier release. The two take
turns, after one unmeasured start each that fills Python's bytecode cache. Results are medians.
"""

from __future__ import annotations

import argparse
import os
import re
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from figures import tell

from actors import process_files
from actors.hosts import ray_head

SETTLE_S = 8.0
RESULTS = (
    ("startup time", "s"), ("CPU time of startup", "s"), ("idle CPU usage", "% of a core"),
    ("idle memory", "MB"),
)  # fmt: skip


def _read(pid: int, name: str) -> str:
    """Read a file of a process, or return "" if the process has exited."""
    try:
        return Path(f"/proc/{pid}/{name}").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def _cpu_s(pid: int) -> float:
    """Return the CPU time of a process, including its children that have exited."""
    try:
        stat = process_files.stat(pid)
    except (FileNotFoundError, ProcessLookupError):
        return 0.0
    return (stat.cpu_ticks + stat.reaped_cpu_ticks) / os.sysconf("SC_CLK_TCK")


def _proportional_mb(pid: int) -> float:
    sizes = re.findall(r"^Pss: +(\d+) kB", _read(pid, "smaps_rollup"), re.M)
    return sum(map(int, sizes)) * 1024 / 1e6


def _commands_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(program: str, settle_s: float, idle_s: float) -> tuple[float, ...]:
    """Start and delete one cluster, and return the values of `RESULTS`."""
    with tempfile.TemporaryDirectory(prefix="rk-") as home:
        own = {"RAYKUBE_HOME": home, "RAYKUBE_NAME": "bench", "KUBECONFIG": f"{home}/kubeconfig"}
        environment = {**os.environ, **own, "PYTHONDONTWRITEBYTECODE": ""}
        environment.pop("PYTHONPATH", None)  # It would make the peer import this checkout.
        began_s, before_s = time.monotonic(), _commands_cpu_s()
        subprocess.run([program, "up", "-q"], env=environment, cwd=home, check=True)
        try:
            wall_s, command_s = time.monotonic() - began_s, _commands_cpu_s() - before_s
            head = ray_head.load(f"{home}/bench")
            assert head is not None
            startup_s = command_s + sum(map(_cpu_s, ray_head.processes(head)))
            time.sleep(settle_s)
            pids = ray_head.processes(head)
            used_s = sum(map(_cpu_s, pids))
            time.sleep(idle_s)
            percent = (sum(map(_cpu_s, pids)) - used_s) / idle_s * 100
            return wall_s, startup_s, percent, sum(map(_proportional_mb, pids))
        finally:
            subprocess.run([program, "down", "-q"], env=environment, cwd=home, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--peer", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=15.0)
    asked = parser.parse_args()
    programs = [str(Path(sys.executable).with_name("raykube")), *filter(None, [asked.peer])]
    for program in programs:
        measure(program, 0.0, 0.01)
    rounds = [
        [measure(program, SETTLE_S, asked.seconds) for program in programs]
        for _ in range(asked.rounds)
    ]
    for at, (name, unit) in enumerate(RESULTS):
        own, *peer = (
            statistics.median(values[at] for values in side) for side in zip(*rounds, strict=True)
        )
        tell(name, unit, own, peer[0] if peer else None)


if __name__ == "__main__":
    main()
