"""Starts a temporary cluster of upstream or of raykube, and runs a `session` on the cluster."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from fuzz.containers import pods
from patience import seconds
from profile_hosts import login, mount_cgroups, profile_hosts

from cluster.machinery.meta import Object

_ROOT = Path(__file__).parents[3]


class Mode(NamedTuple):
    profile: str
    executor: str


MODES = {
    "root": Mode("firewall", "runc"),
    "root-builtin": Mode("firewall", "builtin"),
    "subordinate-ids": Mode("user", "auto"),
    "single-id": Mode("user-single-id", "auto"),
    "no-namespaces": Mode("restricted", "auto"),
}


def _session(seeds: Sequence[int]) -> list[str]:
    path = f"PYTHONPATH={_ROOT}:{_ROOT}/tests:{_ROOT}/tests/behaviour/support"
    return ["env", path, sys.executable, "-m", "fuzz.containers.session", *map(str, seeds)]


def run_upstream(seeds: Sequence[int]) -> Object:
    with tempfile.TemporaryDirectory() as directory:
        _with_programs("busybox", "images", directory)
        command = [str(_ROOT / "scripts/with-peer"), "unlimited", *_session(seeds)]
        environment = os.environ | {"PEER_IMAGES": directory}
        return json.loads(subprocess.check_output(command, env=environment))


def run_raykube(mode: str, seeds: Sequence[int]) -> Object:
    profile, executor = MODES[mode]
    with profile_hosts(profile, 1, ray=False, registry=False) as hosts:
        if profile == "firewall":
            mount_cgroups(hosts)
        user = login(hosts)
        small = ("--nodes=1", "--members=1", "--no-metrics", "--no-ingress")
        user.raykube("up", *small, f"--oci-runtime={executor}", f"--wait={seconds(120):.0f}s")
        try:
            user.raykube("images", "load", *map(str, pods.write_images(hosts.shared)))
            return json.loads(user.run(*_session(seeds), usual_s=120 + 10 * len(seeds)))
        finally:
            user.raykube("down")  # The node's cgroups would outlast the emulated host.


def run_raykube_with_programs(mode: str, seeds: Sequence[int]) -> Object:
    return json.loads(_with_programs("host-profiles,runc", mode, *map(str, seeds)))


def _with_programs(programs: str, *arguments: str) -> bytes:
    """Run this module with test programs. `with-peer` must not be nested inside them."""
    command = [sys.executable, "-m", __name__, *arguments]
    return subprocess.check_output([_ROOT / "scripts/with-programs", programs, *command])


if __name__ == "__main__":
    if sys.argv[1] == "images":
        pods.write_images(Path(sys.argv[2]))
    else:
        json.dump(run_raykube(sys.argv[1], [*map(int, sys.argv[2:])]), sys.stdout)
