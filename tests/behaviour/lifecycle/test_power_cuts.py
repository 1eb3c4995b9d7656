"""A cluster survives cuts of its disk's power, which unlike SIGKILL also lose the page cache.

RAYKUBE_POWER_CUTS selects the seeds, as in `0..49`. Run with `-n0 -s` to see each cut.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

import power_cut_host
import pytest
from patience import eventually

from cluster.kubelet.volumes import mounting

FIRST, LAST = map(int, os.environ.get("RAYKUBE_POWER_CUTS", "0..2").split(".."))
NAMESPACES = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--mount", "--net")
# By default, ext4 flushes a file that replaces another, which would hide a missing fsync.
BOOT = 'ip link set lo up && mount -o loop,noauto_da_alloc disk clusters && "$@"; exit'


def boot(directory: str, step: object) -> None:
    eventually(lambda: not mounting.loop_devices(f"{directory}/disk"))
    program = sys.executable, "-u", power_cut_host.__file__, directory, str(step)
    subprocess.run([*NAMESPACES, "sh", "-c", BOOT, "sh", *program], cwd=directory, check=True)


@pytest.mark.cluster
@pytest.mark.needs("cluster", "loop-devices", "network-namespaces", "ip", "busybox")
@pytest.mark.timeout(200 * (LAST - FIRST + 2))
def test_a_cluster_starts_after_each_power_cut_with_all_that_it_has_acknowledged() -> None:
    with tempfile.TemporaryDirectory(prefix="rk-") as directory:
        Path(directory, "clusters").mkdir()
        mounting.make_image(f"{directory}/disk", 8 << 30, formatted=True)
        try:
            for step in (*range(FIRST, LAST + 1), "last"):
                boot(directory, step)
        finally:
            boot(directory, "down")
