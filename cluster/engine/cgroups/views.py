"""Shows a container its limits in /sys/fs/cgroup, where JVMs, Node.js, Dask and others look.

A view maps paths in the container to their sources on the host. A container without a cgroup of
its own gets generated memory files on top of the cgroup that it inherits. The real cgroup stays
underneath, because some programs first check the mount table or the type of the file system.
"""

from __future__ import annotations

import os
from collections.abc import Iterable

from cluster.engine.cgroups.detection import OwnCgroups
from cluster.engine.system import directories

TOP = "/sys/fs/cgroup"
_GENERATED = "cgroup"
"""The directory of generated files in a bundle."""
_UNLIMITED_V1 = 9223372036854771712
_CONSTANT_FILES: dict[str, object] = {
    "cgroup.controllers": "memory",
    "memory.high": "max",
    "memory.soft_limit_in_bytes": _UNLIMITED_V1,
}
"""Programs ignore a limit if these files are missing."""
View = dict[str, str]


def of_cgroups(version: int, cgroups: Iterable[str]) -> View:
    """Put each cgroup directory at the top of its hierarchy. A later cgroup takes precedence."""
    view = {}
    for directory in cgroups:
        if not f"{directory}/".startswith(f"{TOP}/"):
            continue
        if version == 2:
            view[TOP] = directory
            continue
        hierarchy = directory.removeprefix(f"{TOP}/").partition("/")[0]  # Such as cpu,cpuacct.
        for name in (hierarchy, *hierarchy.split(",")):
            view[f"{TOP}/{name}"] = directory
    return view


def with_generated_files(bundle: str, own: OwnCgroups) -> View:
    """Return the view of a container without a cgroup. Call `write_memory` before mounting it."""
    hierarchy, inherited = _memory_directories(own)
    view = of_cgroups(own.version, own.directories.values())
    if all(map(os.path.exists, _generated_in(inherited, bundle, own.version))):
        return view | _generated_in(hierarchy, bundle, own.version)
    # A mount point cannot be created in a cgroup, so the whole directory is replaced.
    return view | {hierarchy: os.path.join(bundle, _GENERATED)}


def generated_at_host_paths(bundle: str, own: OwnCgroups) -> View:
    """Return the view of such a container if its /proc/self/cgroup shows the host's path."""
    hierarchy, inherited = _memory_directories(own)
    at_top = _generated_in(hierarchy, bundle, own.version)
    return at_top | _generated_in(inherited, bundle, own.version)


def _memory_directories(own: OwnCgroups) -> tuple[str, str]:
    """Return the top of the memory hierarchy, and the inherited cgroup in the hierarchy."""
    hierarchy = TOP if own.version == 2 else f"{TOP}/memory"
    return hierarchy, own.directories.get(hierarchy, hierarchy)


def _generated_in(directory: str, bundle: str, version: int) -> View:
    names = _memory_files(0, 0)[version]
    return {f"{directory}/{name}": os.path.join(bundle, _GENERATED, name) for name in names}


def write_memory(bundle: str, limit_bytes: int, used_bytes: int) -> None:
    """Create or update a bundle's generated files. A limit of 0 means none. Raises OSError."""
    directory = os.path.join(bundle, _GENERATED)
    if not os.path.isdir(bundle):  # The container has been removed.
        return
    directories.create(directory)
    by_version = _memory_files(limit_bytes, used_bytes)
    for name, value in (by_version[1] | by_version[2] | _CONSTANT_FILES).items():
        # The file is a mount's source, so it cannot be replaced, and readers must not see it empty.
        descriptor = os.open(os.path.join(directory, name), os.O_RDWR | os.O_CREAT)
        with open(descriptor, "r+b", buffering=0) as file:
            content = f"{value}\n".encode()
            old = file.read()
            if old != content:
                os.fchmod(descriptor, 0o644)
                # Until the truncation, spaces cover the last digits of a longer old value.
                os.pwrite(descriptor, content[:-1].ljust(len(old) - 1) + b"\n", 0)
                file.truncate(len(content))
                os.pwrite(descriptor, content, 0)


def _memory_files(limit_bytes: int, used_bytes: int) -> dict[int, dict[str, object]]:
    """Return the contents of the generated files, by cgroup version and name."""
    # Programs subtract the page cache from the usage, which does not include any here.
    caches = "file cache active_file inactive_file total_active_file total_inactive_file"
    statistics = dict.fromkeys(caches.split(), 0)
    statistics |= dict.fromkeys(("anon", "rss", "total_rss"), used_bytes)
    statistics["hierarchical_memory_limit"] = limit_bytes or _UNLIMITED_V1
    stat = "\n".join(f"{name} {value}" for name, value in statistics.items())
    return {
        1: {
            "memory.limit_in_bytes": limit_bytes or _UNLIMITED_V1,
            "memory.usage_in_bytes": used_bytes,
            "memory.stat": stat,
        },
        2: {"memory.max": limit_bytes or "max", "memory.current": used_bytes, "memory.stat": stat},
    }
