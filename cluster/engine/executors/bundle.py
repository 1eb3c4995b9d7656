"""Accesses a container's directory, which is also its OCI bundle.

`config.json` describes the container to the executor. `spec.json` holds the data for which the OCI
format has no field: names, the log, the layers of the root file system, the cgroups and the
executor.
"""

from __future__ import annotations

import os
from typing import Any, NamedTuple

from actors import state_files
from cluster.engine.system import cgroup_membership, linux

Json = dict[str, Any]

ROOTFS = "rootfs"
SESSIONS = "sessions"
"""A directory with an empty file `PID-STARTTICKS` for each exec session, if there is no cgroup."""
SECCOMP_PROGRAM = "raykube.dev/seccomp-program"
"""Annotation with `linux.seccomp` compiled to BPF, in hex, for the built-in executor."""
PAUSE = "raykube.dev/pause"
"""Annotation of a container that runs no program and only holds a PID namespace open."""


class ProgramError(OSError):
    """A process cannot start because of its settings or its container, and not of the node."""


class Bundle(NamedTuple):
    folder: str
    record: Json
    config: Json

    @property
    def namespaces(self) -> dict[str, str]:
        """The path of the namespace to join for each namespace type, or "" to create a new one."""
        listed = self.config["linux"]["namespaces"]
        return {each["type"]: each.get("path", "") for each in listed}

    @property
    def is_isolated(self) -> bool:
        return self.record["isolation"] not in ("plain", "proot", "traced")

    @property
    def cgroup(self) -> Json:
        return self.record.get("cgroup") or {}

    @property
    def has_custom_profile(self) -> bool:
        """Whether the pod has a seccomp or AppArmor profile of its own, with unknown rules."""
        if "apparmorProfile" in self.config["process"]:
            return True
        return "seccomp" in self.config["linux"] and not self.record.get("has_default_seccomp")

    def count_memory_kills(self) -> int:
        return cgroup_membership.count_memory_kills(self.cgroup.get("kills", ""))

    @property
    def is_tracked_by_mounts(self) -> bool:
        """Whether the container's processes must be found by their mount namespace.

        This is the case if the container has no cgroup and shares its PID namespace.
        """
        return bool(self.namespaces.get("pid")) and not self.cgroup


class StartedProcess(NamedTuple):
    """A container process that an OCI executor has started.

    The process is a child of the caller, or of the nearest subreaper if the executor has detached.
    """

    pid: int
    terminal: int | None = None
    mounts: int | None = None
    """The mount namespace, if the bundle `is_tracked_by_mounts`."""
    tracer: int = 0
    """The process that translates paths, without which the container must not continue."""


def load(folder: str) -> Bundle:
    return Bundle(folder, read(folder, "spec.json"), read(folder, "config.json"))


def read(folder: str, name: str) -> Json:
    """Read a file of a bundle. Raises FileNotFoundError if it is missing or damaged."""
    path = os.path.join(folder, name)
    if (record := state_files.read_disposable_json(path, dict)) is None:
        raise FileNotFoundError(f"{path} is missing or damaged: restart the container")
    return record


def init_pid(folder: str) -> int:
    """Return the PID of the container's first process. Raises OSError if that has exited."""
    process = read(folder, "init.json")
    try:
        if linux.start_ticks(process["pid"]) == process["start_ticks"]:
            return int(process["pid"])
    except FileNotFoundError:
        pass
    raise ProcessLookupError("the container is not running")
