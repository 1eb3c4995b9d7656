"""The control groups below one folder of each hierarchy: made, limited, read, ended, removed.

With cgroup v1 every controller may have a hierarchy of its own, and a group is a folder of the
same name in each; with v2 there is one. Errors are OSError, from the kernel.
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

from cluster.kubelet.cgroups.limits import (
    PERIOD_US,
    UNLIMITED,
    Limits,
    Setting,
    v1_settings,
    v2_settings,
)
from cluster.kubelet.runtimes.base import Usage

CONTROLLERS = ("cpu", "cpuacct", "memory", "pids", "freezer")
_QUOTA = "cpu.cfs_quota_us"
_KILL_ROUNDS = 200
_ROUND_S = 0.01


@dataclass(frozen=True)
class Tree:
    """`roots`: folder by controller (v1), or the one folder for each controller there is (v2)."""

    version: int
    roots: Mapping[str, str]

    @property
    def controllers(self) -> frozenset[str]:
        return frozenset(self.roots)

    @property
    def name(self) -> str:
        """Of its own folder in each hierarchy."""
        return os.path.basename(next(iter(self.roots.values())))

    def record(self) -> dict[str, Any]:
        return {"version": self.version, "roots": dict(self.roots)}

    @classmethod
    def of_record(cls, record: Mapping[str, Any]) -> Tree:
        return cls(int(record["version"]), dict(record["roots"]))

    def folders(self, path: str) -> list[str]:
        """Of a group, each once."""
        return list(dict.fromkeys(_join(root, path) for root in self.roots.values()))

    def exists(self, path: str) -> bool:
        return all(os.path.isdir(folder) for folder in self.folders(path))

    def create(self, path: str, limits: Limits = Limits()) -> None:  # noqa: B008 - frozen
        """With the groups above it; safe to repeat."""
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
        """v2: controllers work in a group once the group above hands them down."""
        (folder,) = self.folders(path)
        os.makedirs(folder, mode=0o755, exist_ok=True)
        wanted = set(self.roots)
        have = set(_read(folder, "cgroup.subtree_control").split())
        if missing := wanted - have:
            text = " ".join(f"+{name}" for name in sorted(missing))
            _write(os.path.join(folder, "cgroup.subtree_control"), text)

    def limit(self, path: str, limits: Limits) -> None:
        """What no controller is here for is left out."""
        settings = v1_settings(limits) if self.version == 1 else v2_settings(limits)
        for setting in settings:
            if setting.controller in self.roots:
                self._apply(path, setting)

    def _apply(self, path: str, setting: Setting) -> None:
        file = os.path.join(_join(self.roots[setting.controller], path), setting.file)
        try:
            _write(file, setting.text)
        except FileNotFoundError:
            if os.path.isdir(os.path.dirname(file)):
                return  # this kernel was built without it
            raise
        except OSError as error:
            if error.errno != errno.EINVAL or not _exceeds_groups_above(file, setting):
                raise
            _write(file, str(UNLIMITED))  # theirs holds

    def members_files(self, path: str) -> list[str]:
        """A process that writes "0" to each of them is in the group from then on."""
        return [os.path.join(folder, "cgroup.procs") for folder in self.folders(path)]

    def kills_file(self, path: str) -> str:
        """The file whose line "oom_kill N" counts processes killed for lack of memory, or ""."""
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
        """Of this group and those below it."""
        found: set[int] = set()
        for folder in self.folders(path):
            for base, _, _ in os.walk(folder):
                found |= {int(text) for text in _read(base, "cgroup.procs").split()}
        return found

    def usage(self, path: str) -> Usage | None:
        """None once it is gone. Version 1 does not tell what is swapped."""
        if not self.exists(path):
            return None
        return _usage_v1(self, path) if self.version == 1 else _usage_v2(self, path)

    def kill(self, path: str) -> int:
        """SIGKILL to all in it and below, until nobody is left; how many were seen."""
        seen: set[int] = set()
        for _ in range(_KILL_ROUNDS):
            now = self.processes(path)
            if not now:
                break
            for pid in now:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            seen |= now
            time.sleep(_ROUND_S)
        return len(seen)

    def remove(self, path: str) -> None:
        """With all below it. Raises OSError (EBUSY) if a process is in it."""
        for folder in self.folders(path):
            for base, _, _ in os.walk(folder, topdown=False):
                with contextlib.suppress(FileNotFoundError):
                    os.rmdir(base)

    def children(self, path: str) -> list[str]:
        """The names of the groups right below, of every hierarchy."""
        found: set[str] = set()
        for folder in self.folders(path):
            with contextlib.suppress(FileNotFoundError):
                found |= {entry.name for entry in os.scandir(folder) if entry.is_dir()}
        return sorted(found)


def _inherit_processors(root: str, path: str) -> None:
    """v1: no process can be in a group before it has been told processors and memory."""
    folder = root
    for part in ("", *(part for part in path.split("/") if part)):
        folder = _join(folder, part)
        for name in ("cpuset.cpus", "cpuset.mems"):
            if not _read(folder, name).strip():
                _write(os.path.join(folder, name), _read(os.path.dirname(folder), name))


def _join(root: str, path: str) -> str:
    return os.path.join(root, path.strip("/")) if path.strip("/") else root


def _read(folder: str, name: str) -> str:
    """ "" where there is no such file."""
    try:
        with open(os.path.join(folder, name), encoding="utf-8") as file:
            return file.read()
    except OSError:
        return ""


def _write(path: str, text: str) -> None:
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)


def _exceeds_groups_above(file: str, setting: Setting) -> bool:
    """v1 takes no quota of processor time that is higher than that of a group above.

    So the nearest one with a quota has the lowest.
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
