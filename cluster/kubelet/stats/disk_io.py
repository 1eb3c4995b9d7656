"""Measures the disk I/O of containers and of the host.

cgroup v2 counts bytes and operations for each device. cgroup v1 misses buffered writes, and an
ordinary user may have no cgroups, so there the bytes are summed over the container's processes.
"""

from __future__ import annotations

import contextlib
import os
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from cluster.engine.system import descendants

SECTOR_BYTES = 512
DiskIo = Mapping[str, Mapping[str, int]]
"""Counters by device, and then by the names in `io.stat`: rbytes, wbytes, rios and wios."""


def of_host(directory: str = "/sys/block") -> DiskIo:
    """Read the counters of the host's disks, without their partitions."""
    disks = {}
    for file in Path(directory).glob("*/stat"):
        with contextlib.suppress(OSError):  # The disk was removed.
            rios, _, read, _, wios, _, written, *_ = map(int, file.read_bytes().split())
            if rios or wios:
                sizes = {"rbytes": read * SECTOR_BYTES, "wbytes": written * SECTOR_BYTES}
                disks[f"/dev/{file.parent.name}"] = sizes | {"rios": rios, "wios": wios}
    return disks


def of_cgroup(directory: str) -> DiskIo | None:
    """Read a v2 cgroup's counters, or return None if it does not have the io controller."""
    try:
        rows = [line.split() for line in Path(directory, "io.stat").read_text("ascii").splitlines()]
    except OSError:
        return None
    return {
        _device_name(device): {
            name: int(value)
            for name, _, value in (field.partition("=") for field in fields)
            if value.isdigit()
        }
        for device, *fields in rows
    }


def of_processes(first_pid: int, data_dir: str) -> DiskIo:
    """Sum the bytes of a process and its descendants, including those that they have reaped.

    The kernel does not report the device, so the bytes count for that of the node's directory.
    """
    totals: Counter[str] = Counter()
    for pid in (first_pid, *descendants.find(first_pid)):
        with contextlib.suppress(OSError):  # The process has exited.
            lines = Path(f"/proc/{pid}/io").read_text("ascii").splitlines()
            fields = dict(line.split(": ") for line in lines)
            totals.update(rbytes=int(fields["read_bytes"]), wbytes=int(fields["write_bytes"]))
    device = os.stat(data_dir).st_dev
    return {_device_name(f"{os.major(device)}:{os.minor(device)}"): totals}


def _device_name(numbers: str) -> str:
    try:
        return "/dev/" + os.path.basename(os.readlink(f"/sys/dev/block/{numbers}"))
    except OSError:
        return numbers
