"""A multi-host cluster with thousands of simulated nodes on each host.

usage: scripts/stress [--hosts 2] [OPTION of scripts/bench nodes...]

The hosts are network namespaces with a raylet each, which requires root. The cluster's components
and one fleet per host are spread over them. The measurements are those of `scripts/bench nodes`.
`cpu_s` covers the components on the first host, and the rest count towards `cpu_s_of_others`.
"""

from __future__ import annotations

import argparse
import os
import pathlib
import sys

from cluster.lab.harness.hosts import Hosts


def main() -> int:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--hosts", type=int, default=2)
    own, others = parser.parse_known_args()
    if os.geteuid() != 0:
        parser.error("root is needed to make network namespaces")
    bench = pathlib.Path(__file__).with_name("bench_nodes.py")
    with Hosts(own.hosts) as hosts:
        fleets = ["--fleets", str(own.hosts), "--ray-address", hosts.ray_address]
        return hosts.run(1, [sys.executable, str(bench), "simulated", *fleets, *others])


if __name__ == "__main__":
    sys.exit(main())
