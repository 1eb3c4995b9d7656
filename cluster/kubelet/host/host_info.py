"""Reads the host's capacity and identity from /proc and /etc."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping, Sequence
from typing import Any

from cluster.engine.cgroups import allowance
from cluster.kubelet.stats import node_usage
from cluster.machinery import quantity


def capacity(config: Mapping[str, Any], data_dir: str) -> dict[str, str]:
    """Return cpu, memory, pods and ephemeral-storage. The config overrides detected values."""
    disk = shutil.disk_usage(data_dir)
    found = {
        "cpu": _processors(),
        "memory": f"{node_usage.memory()[0] // 1024}Ki",
        "pods": "110",
        "ephemeral-storage": f"{disk.total // 1024}Ki",
    }
    return found | {name: str(value) for name, value in config.items()}


def allocatable(
    capacity: Mapping[str, str], reserved: Sequence[Mapping[str, Any]]
) -> dict[str, str]:
    """Return the capacity minus `reserved`."""
    found = dict(capacity)
    for name, text in capacity.items():
        taken = sum(quantity.parse(part[name]) for part in reserved if name in part)
        if taken:
            left = max(0, quantity.parse(text) - taken)
            milli, whole = left // 10**6, left // 10**9
            found[name] = quantity.canonical(f"{milli}m") if name == "cpu" else _whole(whole)
    return found


def _whole(amount: int) -> str:
    return str(amount) if amount % 1024 else f"{amount // 1024}Ki"


def _processors() -> str:
    there = 1000 * (os.cpu_count() or 1)
    return quantity.canonical(f"{min(there, allowance.cpu_milli() or there)}m")


def info() -> dict[str, Any]:
    """Return the host-specific part of nodeInfo."""
    swap, _ = node_usage.swap()
    return ({"swap": {"capacity": swap}} if swap else {}) | {
        "machineID": _text("/etc/machine-id"),
        "systemUUID": _text("/sys/class/dmi/id/product_uuid") or _text("/etc/machine-id"),
        "bootID": _text("/proc/sys/kernel/random/boot_id"),
        "osImage": _os_image(),
    }


def _os_image() -> str:
    for line in _text("/etc/os-release").splitlines():
        if line.startswith("PRETTY_NAME="):
            return line.partition("=")[2].strip('"')
    return "Linux"


def _text(path: str) -> str:
    try:
        with open(path, encoding="utf-8") as file:
            return file.read().strip()
    except OSError:  # The file may be missing or unreadable.
        return ""
