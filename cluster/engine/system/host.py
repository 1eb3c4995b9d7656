"""Reports the host's CPU architecture and kernel version, and finds its programs."""

from __future__ import annotations

import os
import platform
import re
import shutil

from cluster.machinery.release import GO_ARCHITECTURES


def architecture() -> str:
    """Return the CPU architecture as images and Nodes name it, such as amd64."""
    return GO_ARCHITECTURES.get(platform.machine(), platform.machine())


def find_program(name: str) -> str | None:
    """Find a program on the PATH or in the sbin directories."""
    path = os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"])
    return shutil.which(name, path=path)


def kernel_version() -> tuple[int, ...]:
    return tuple(int(part) for part in re.findall(r"\d+", os.uname().release)[:2])
