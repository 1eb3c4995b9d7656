"""Creates, limits, reads, kills and removes the cgroups below one root directory.

With cgroup v1, each controller may have its own hierarchy, and a cgroup is a directory with the
same name in each. cgroup v2 has a single hierarchy. Kernel errors are raised as OSError.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cluster.engine.cgroups.limits import (
    PERIOD_US,
    UNLIMITED,
    Limits,
    Setting,
    v1_settings,
    v2_settings,
)
from cluster.engine.interface.containers import Usage

CONTROLLERS = ("cpu", "cpuacct", "memory", "pids", "freezer", "io")
_QUOTA = "cpu.cfs_quota_us"
_KILL_ROUNDS = 200
_ROUND_S = 0.01


@dataclass(frozen=True)
class Tree:
    """A tree of cgroups.

    `roots` maps each controller to its root directory. With cgroup v2, all controllers have the
    same directory.
    """

    version: int
    roots: Mapping[str, str]

    @property
    def controllers(self) -> frozenset[str]:
        return frozenset(self.roots)

    @property
    def name(self) -> str:
        """The name of the tree's root directory in each hierarchy."""
        return os.path.basename(next(iter(self.roots.values())))

    def record(self) -> dict[str, Any]:
        return {"version": self.version, "roots": dict(self.roots)}

    @classmethod
    def of_record(cls, record: Mapping[str, Any]) -> Tree:
        return cls(int(record["version"]), dict(record["roots"]))

    def folders(self, path: str) -> list[str]:
        """Return the distinct directories of a cgroup."""
        return list(dict.fromkeys(_join(root, path) for root in self.roots.values()))

    def exists(self, path: str) -> bool:
        return all(os.path.isdir(folder) for folder in self.folders(path))

    def create(self, path: str, limits: Limits = Limits()) -> None:  # noqa: B008 - frozen
        """Create a cgroup and its ancestors. Idempotent."""
        if self.version == 2:
            parts = [part for part in path.split("/") if part]
            for end in range(len(parts)):
                self._delegate("/".join(parts[:end]))
        for folder in self.folders(path):
            os.makedirs(folder, mode=0o755, exist_ok=True)
        if self.version == 1 and (root := self.roots.get("cpuset")):
            _inherit_processors(root, path)
        self.limit(path, limits)

    def _delegate(self, path: str) -> None:
        """Enable the controllers for a cgroup's children, as v2 requires."""
        (folder,) = self.folders(path)
        os.makedirs(folder, mode=0o755, exist_ok=True)
        wanted = set(self.roots)
        have = set(_read(folder, "cgroup.subtree_control").split())
        if missing := wanted - have:
            text = " ".join(f"+{name}" for name in sorted(missing))
            _write(os.path.join(folder, "cgroup.subtree_control"), text)

    def limit(self, path: str, limits: Limits) -> None:
        """Apply limits, skipping those whose controller is unavailable."""
        settings = v1_settings(limits) if self.version == 1 else v2_settings(limits)
        for setting in settings:
            if setting.controller in self.roots:
                self._apply(path, setting)

    def _apply(self, path: str, setting: Setting) -> None:
        file = os.path.join(_join(self.roots[setting.controller], path), setting.file)
        try:
            _write(file, setting.text)
        except (FileNotFoundError, PermissionError):  # Creating a file in a cgroup is denied.
            if os.path.isdir(os.path.dirname(file)) and not os.path.exists(file):
                return  # This kernel was built without the feature.
            raise
        except OSError as error:
            if error.errno != errno.EINVAL or not _exceeds_groups_above(file, setting):
                raise
            _write(file, str(UNLIMITED))  # The ancestor's quota applies.

    def members_files(self, path: str) -> list[str]:
        """Return the paths of a cgroup's `cgroup.procs` files, one for each hierarchy."""
        return [os.path.join(folder, "cgroup.procs") for folder in self.folders(path)]

    def kills_file(self, path: str) -> str:
        """Return the file with the cgroup's "oom_kill N" counter, or ""."""
        if "memory" not in self.roots:
            return ""
        name = "memory.oom_control" if self.version == 1 else "memory.events"
        return os.path.join(_join(self.roots["memory"], path), name)

    def freezer(self, path: str) -> str:
        """Return the directory in which a cgroup can be frozen, or ""."""
        name = "freezer.state" if self.version == 1 else "cgroup.freeze"
        found = (each for each in self.folders(path) if os.path.exists(os.path.join(each, name)))
        return next(found, "")

    def thaw_all(self) -> None:
        """Thaw every frozen cgroup. With v1, frozen processes survive SIGKILL."""
        if self.version == 1 and (top := self.freezer("")):
            for base, _, _ in os.walk(top):
                with contextlib.suppress(OSError):
                    _write(os.path.join(base, "freezer.state"), "THAWED")

    def processes(self, path: str) -> set[int]:
        """Return the PIDs in a cgroup and its descendants."""
        found: set[int] = set()
        for folder in self.folders(path):
            for base, _, _ in os.walk(folder):
                found |= {int(text) for text in _read(base, "cgroup.procs").split()}
        return found

    def usage(self, path: str) -> Usage | None:
        """Read a cgroup's usage, or return None if it is gone. v1 does not report swap."""
        if not self.exists(path):
            return None
        return _usage_v1(self, path) if self.version == 1 else _usage_v2(self, path)

    def kill(self, path: str) -> int:
        """SIGKILL all processes in a cgroup and its descendants, and return their number."""
        seen: set[int] = set()
        for _ in range(_KILL_ROUNDS):
            # cgroup v2 lists a process of another PID namespace as 0; kill(0) would kill us.
            now = self.processes(path) - {0}
            if not now:
                break
            for pid in now:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            seen |= now
            time.sleep(_ROUND_S)
        return len(seen)

    def remove(self, path: str) -> None:
        """Remove a cgroup and its descendants. Raises OSError (EBUSY) if it has processes."""
        for folder in self.folders(path):
            for base, _, _ in os.walk(folder, topdown=False):
                with contextlib.suppress(FileNotFoundError):
                    os.rmdir(base)

    def children(self, path: str) -> list[str]:
        """Return the names of a cgroup's direct children in all hierarchies."""
        found: set[str] = set()
        for folder in self.folders(path):
            with contextlib.suppress(FileNotFoundError):
                found |= {entry.name for entry in os.scandir(folder) if entry.is_dir()}
        return sorted(found)


def _inherit_processors(root: str, path: str) -> None:
    """Copy cpuset.cpus and cpuset.mems from the parent cgroups.

    With cgroup v1, no process can join a cpuset until both files are set.
    """
    folder = root
    for part in ("", *(part for part in path.split("/") if part)):
        folder = _join(folder, part)
        for name in ("cpuset.cpus", "cpuset.mems"):
            if not _read(folder, name).strip():
                _write(os.path.join(folder, name), _read(os.path.dirname(folder), name))


def _join(root: str, path: str) -> str:
    return os.path.join(root, path.strip("/")) if path.strip("/") else root


def _read(folder: str, name: str) -> str:
    """Read a cgroup file, or return "" if it does not exist."""
    try:
        with open(os.path.join(folder, name), encoding="utf-8") as file:
            return file.read()
    except OSError:
        return ""


def _write(path: str, text: str) -> None:
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)


def _exceeds_groups_above(file: str, setting: Setting) -> bool:
    """Whether a CPU quota exceeds the quota of an ancestor cgroup, which cgroup v1 rejects.

    Only the nearest ancestor with a quota is checked, because that quota is necessarily the lowest.
    """
    folder = os.path.dirname(os.path.dirname(file))
    while setting.file == _QUOTA and (text := _read(folder, _QUOTA)):
        if int(text) != UNLIMITED:
            share = int(text) / int(_read(folder, "cpu.cfs_period_us"))
            return int(setting.text) / PERIOD_US > share
        folder = os.path.dirname(folder)
    return False


def _pairs(text: str) -> dict[str, int]:
    return dict(_numbers(text))


def _numbers(text: str) -> Iterator[tuple[str, int]]:
    for line in text.splitlines():
        name, _, number = line.partition(" ")
        if number.strip().lstrip("-").isdigit():
            yield name, int(number)


def _usage_v1(tree: Tree, path: str) -> Usage:
    def text(controller: str, name: str) -> str:
        root = tree.roots.get(controller)
        return "" if root is None else _read(_join(root, path), name)

    memory = int(text("memory", "memory.usage_in_bytes") or 0)
    stat, cpu = _pairs(text("memory", "memory.stat")), _pairs(text("cpu", "cpu.stat"))
    return Usage(
        cpu_ns=int(text("cpuacct", "cpuacct.usage") or 0),
        charged_bytes=memory,
        working_set_bytes=max(0, memory - stat.get("total_inactive_file", 0)),
        rss_bytes=stat.get("total_rss", 0),
        page_faults=stat.get("total_pgfault", 0),
        major_page_faults=stat.get("total_pgmajfault", 0),
        processes=int(text("pids", "pids.current") or 0),
        swapped_bytes=stat.get("total_swap", 0),
        cached_bytes=stat.get("total_cache", 0),
        periods=cpu.get("nr_periods", 0),
        throttled_periods=cpu.get("nr_throttled", 0),
    )


def _usage_v2(tree: Tree, path: str) -> Usage:
    (folder,) = tree.folders(path)
    memory = int(_read(folder, "memory.current") or 0)
    stat, cpu = _pairs(_read(folder, "memory.stat")), _pairs(_read(folder, "cpu.stat"))
    return Usage(
        cpu_ns=cpu.get("usage_usec", 0) * 1000,
        charged_bytes=memory,
        working_set_bytes=max(0, memory - stat.get("inactive_file", 0)),
        rss_bytes=stat.get("anon", 0),
        page_faults=stat.get("pgfault", 0),
        major_page_faults=stat.get("pgmajfault", 0),
        processes=int(_read(folder, "pids.current") or 0),
        swapped_bytes=int(_read(folder, "memory.swap.current") or 0),
        cached_bytes=stat.get("file", 0),
        periods=cpu.get("nr_periods", 0),
        throttled_periods=cpu.get("nr_throttled", 0),
    )
