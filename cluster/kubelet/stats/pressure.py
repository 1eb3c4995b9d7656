"""Reads pressure stall information (PSI) for CPU, memory and I/O.

The host's values are in /proc/pressure, and each v2 cgroup has its own PSI files.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from cluster.kubelet.cgroups.pods import PodGroups

RESOURCES = ("cpu", "memory", "io")


@dataclass(frozen=True)
class Stall:
    """The total stall time, and the stalled percentage of the last 10, 60 and 300 seconds."""

    total_us: int = 0
    avg10: float = 0.0
    avg60: float = 0.0
    avg300: float = 0.0


@dataclass(frozen=True)
class Pressure:
    """The stall times of one resource.

    `some` counts the time when at least one process was stalled, and `full` counts the time when
    all were.
    """

    some: Stall = Stall()
    full: Stall = Stall()


Pressures = Mapping[str, Pressure]
"""Pressure by resource, for the resources that the kernel reports."""
NONE: Pressures = {}


def of_machine() -> Pressures:
    return _read({name: f"/proc/pressure/{name}" for name in RESOURCES})


def of_pod(
    groups: PodGroups | None, uid: str, container_ids: Iterable[str]
) -> tuple[Pressures, Mapping[str, Pressures]]:
    """Return the pressure of a pod and of each container by ID."""
    pod, containers = groups.v2_directories(uid, container_ids) if groups else ("", {})
    if not pod:
        return NONE, {}
    return _of_group(pod), {key: _of_group(directory) for key, directory in containers.items()}


def _of_group(folder: str) -> Pressures:
    return _read({name: os.path.join(folder, f"{name}.pressure") for name in RESOURCES})


def _read(files: Mapping[str, str]) -> Pressures:
    found = {}
    for name, path in files.items():
        try:
            with open(path, encoding="utf-8") as file:
                found[name] = parse(file.read())
        except OSError:  # The cgroup is gone, or PSI is disabled.
            continue
    return found


def parse(text: str) -> Pressure:
    """Parse `some avg10=0.00 avg60=0.00 avg300=0.00 total=0` and the line for `full`."""
    found = {}
    for line in text.splitlines():
        kind, *pairs = line.split()
        values = dict(pair.split("=", 1) for pair in pairs)
        averages = (float(values[name]) for name in ("avg10", "avg60", "avg300"))
        found[kind] = Stall(int(values["total"]), *averages)
    return Pressure(found.get("some", Stall()), found.get("full", Stall()))
