"""Sysctls that belong to a network or an IPC namespace."""

from __future__ import annotations

import os
from collections.abc import Mapping

IPC = ("kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue.")
NETWORK = ("net.",)
SWAPPED = str.maketrans("./", "/.")
"""A slash in a name is a dot in the file's name, as in "net.ipv4.conf.eth0/1.forwarding"."""


def having(prefixes: tuple[str, ...], sysctls: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in sysctls.items() if name.startswith(prefixes)}


def write(sysctls: Mapping[str, str], proc: str = "/proc") -> None:
    """Set sysctls in the namespaces of the calling thread. Raises OSError."""
    for name, value in sysctls.items():
        path = os.path.join(proc, "sys", name.translate(SWAPPED))
        try:
            with open(path, "w", encoding="utf-8") as file:
                file.write(value)
        except OSError as error:
            raise OSError(error.errno, f"failed to set sysctl {name}: {error.strerror}") from None
