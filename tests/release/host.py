"""Checks and records the conditions of a measurement.

usage: host.py wait | host.py describe KUBECONFIG
"""

from __future__ import annotations

import asyncio
import json
import os
import platform
import re
import subprocess
import sys
import time
from importlib import metadata
from pathlib import Path

from actors.seams import system_seams
from cluster.client import Client, ClientConfig

BUSY_CORES_MAX = 0.3
"""Allows for the peer's control plane, which is never completely idle."""
IDLE_TIMEOUT_S = 120


def _busy_s() -> float:
    """Return the CPU time of the whole host, including time that a hypervisor has taken."""
    ticks = Path("/proc/stat").read_text().split()[1:9]
    del ticks[3:5]  # These are the idle time and the wait for I/O.
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def wait_until_idle(sample_s: int = 5) -> None:
    for _ in range(IDLE_TIMEOUT_S // sample_s):
        before_s = _busy_s()
        time.sleep(sample_s)
        if (cores := (_busy_s() - before_s) / sample_s) <= BUSY_CORES_MAX:
            return
    raise SystemExit(f"other programs use {cores:.1f} cores: stop them and repeat the stage")


async def _server_version(kubeconfig: str) -> str:
    client = Client(ClientConfig.from_kubeconfig(kubeconfig), system_seams())
    try:
        return str(json.loads((await client.raw("GET", "/version")).body)["gitVersion"])
    finally:
        await client.close()


def describe(kubeconfig: str) -> dict[str, str | int]:
    model = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    return {
        "cpu": model[1] if model else platform.machine(),
        "cores": len(os.sched_getaffinity(0)),
        "memory_gb": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 1e9),
        "python": platform.python_version(),
        "ray": metadata.version("ray"),
        "etcd": subprocess.check_output(["etcd", "--version"], text=True).split()[2],
        "kubernetes": asyncio.run(_server_version(kubeconfig)),
    }


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["wait"]:
            wait_until_idle()
        case ["describe", path]:
            print(json.dumps({"host": describe(path)}))
        case _:
            sys.exit(__doc__)
