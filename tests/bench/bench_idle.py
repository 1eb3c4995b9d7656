"""Measures the memory and CPU usage of idle sandboxes with a memory limit, on one emulated host.

usage: scripts/bench idle [--pods 500] [--seconds 60] [root user restricted]

Results are the increase over the empty cluster. Process memory is the proportional set size of all
processes of the emulated host. The host's memory includes the kernel's, so it needs an idle host.
It needs root.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import re
import sys
import time
from pathlib import Path
from typing import NamedTuple

import image_archives
from figures import tell
from profile_hosts import login, mount_cgroups, profile_hosts
from whole import cpu_s, used_mb

import raykube

IMAGE = "bench.test/busybox:1"
PODS_PER_NODE = 110
SETTLE_S = 15.0


class Sample(NamedTuple):
    cpu_percent: float
    process_mb: float
    host_mb: float


def processes() -> list[Path]:
    return list(Path("/proc").glob("[0-9]*"))


def total_cpu_s() -> float:
    total_s = 0.0
    for process in processes():
        with contextlib.suppress(OSError):
            total_s += cpu_s(int(process.name))
    return total_s


def sample(seconds: float) -> Sample:
    time.sleep(SETTLE_S)
    before_s = total_cpu_s() - time.process_time()
    time.sleep(seconds)
    spent_s = total_cpu_s() - time.process_time() - before_s
    kibibytes = 0
    for process in processes():
        with contextlib.suppress(OSError):
            rollup = (process / "smaps_rollup").read_text()
            kibibytes += sum(map(int, re.findall(r"\bPss: +(\d+)", rollup)))
    return Sample(100 * spent_s / seconds, kibibytes * 1024 / 1e6, used_mb())


def measure(profile: str, pods: int, seconds: float) -> None:
    """Measure from inside the emulated host, which sees only its own processes."""
    kube = raykube.connect()
    with kube.run(IMAGE, ["true"]):  # This unpacks the image.
        pass
    empty = sample(seconds)
    with contextlib.ExitStack() as running:
        for _ in range(pods):
            running.enter_context(kube.run(IMAGE, ["sleep", "3600"], memory="32Mi"))
        full = sample(seconds)
    cpu_percent, process_mb, host_mb = (new - old for new, old in zip(full, empty, strict=True))
    tell(f"{profile}: CPU usage of {pods} sandboxes", "% of a core", cpu_percent, None)
    tell(f"{profile}: process memory per sandbox", "MB", process_mb / pods, None)
    tell(f"{profile}: host memory per sandbox", "MB", host_mb / pods, None)


def run_on_host(profile: str, pods: int, seconds: float) -> None:
    with profile_hosts(profile, 1, registry=False, ray=False) as hosts:
        mount_cgroups(hosts)
        user = login(hosts)
        image = image_archives.busybox(hosts.shared / "image.tar", IMAGE)
        nodes = math.ceil(pods / PODS_PER_NODE)
        try:
            user.raykube("up", f"--nodes={nodes}", "--host-files=never", "--wait=300s")
            user.raykube("images", "load", str(image))
            python = ["env", f"PYTHONPATH={':'.join(sys.path)}", sys.executable]
            options = ["--inside", f"--pods={pods}", f"--seconds={seconds}", profile]
            print(user.run(*python, __file__, *options, usual_s=1200), end="", flush=True)
        finally:
            user.tried(*user.command("down"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pods", type=int, default=500)
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    parser.add_argument("profiles", nargs="*", default=["root", "user"])
    options = parser.parse_args()
    for profile in options.profiles:
        (measure if options.inside else run_on_host)(profile, options.pods, options.seconds)


if __name__ == "__main__":
    main()
