"""Moves a process into the cgroups of a container, and counts the kernel's kills there."""

from __future__ import annotations

import os
import select

_TOP = "/sys/fs/cgroup"


def open_for_joining(members_file: str) -> int:
    """Open the file to which a process with one thread writes "0". Raises OSError."""
    try:
        # Moving only the calling thread avoids a global lock, which can take over 10 ms.
        return os.open(members_file.removesuffix("cgroup.procs") + "tasks", os.O_WRONLY)
    except FileNotFoundError:  # This is cgroup v2.
        return os.open(members_file, os.O_WRONLY)


def files_to_join(pid: int) -> list[str] | None:
    """Return the `cgroup.procs` files of a process's cgroups that this process is not in.

    Return None unless all of them are writable, and list that process.
    """
    own = _read_lines("/proc/self/cgroup")
    theirs = _read_lines(f"/proc/{pid}/cgroup")
    if len(theirs) != len(own):
        return None
    files = []
    for line in theirs:
        if line not in own:
            _, controllers, path = line.split(":", 2)
            files.append(f"{_mount_point(controllers)}{path}/cgroup.procs")
    # The mount points are only the conventional ones, so each result needs proof.
    if all(os.access(file, os.W_OK) and str(pid) in _read_lines(file) for file in files):
        return files
    return None


def count_memory_kills(kills_file: str) -> int:
    """Return the number of a cgroup's processes that the kernel has killed for lack of memory."""
    for line in _read_lines(kills_file):
        if line.startswith("oom_kill "):
            return int(line.split()[1])
    return 0


class LimitWatch:
    """Detects whether a container or its pod runs out of memory from now on.

    The counter of kills cannot show this, because it includes those for the host's lack of memory.
    """

    def __init__(self, kills_file: str) -> None:
        container = os.path.dirname(kills_file)
        self._directories = container, os.path.dirname(container)
        self._counts = self._count_failures()
        # cgroup v1 has no such counters, but sends notifications.
        self._notifications = None if self._counts else _subscribe(kills_file)

    def has_stayed_below_limit(self) -> bool:
        """Return True only with evidence that neither cgroup's limit has caused a kill."""
        if self._counts:
            return self._count_failures() == self._counts
        if self._notifications is not None:
            is_notified = select.select([self._notifications], [], [], 0)[0]
            if not is_notified:
                return True
        # A notification can also come from the limit of the whole node.
        return all(map(_has_low_peak, self._directories))

    def _count_failures(self) -> list[str]:
        return [
            line
            for directory in self._directories
            for line in _read_lines(f"{directory}/memory.events")
            if line.startswith("oom ")
        ]


def _subscribe(oom_control: str) -> int | None:
    """Return a descriptor that becomes readable when a v1 cgroup or an ancestor lacks memory."""
    notifications = os.eventfd(0)
    requests = os.path.join(os.path.dirname(oom_control), "cgroup.event_control")
    try:
        with open(oom_control, "rb") as subject, open(requests, "wb", buffering=0) as file:
            file.write(b"%d %d" % (notifications, subject.fileno()))
    except OSError:
        os.close(notifications)
        return None
    return notifications


def _has_low_peak(directory: str) -> bool:
    peak = _read_lines(f"{directory}/memory.max_usage_in_bytes")
    limit = _read_lines(f"{directory}/memory.limit_in_bytes")
    # The allocation that fails is not part of the peak.
    return bool(peak and limit) and int(peak[0]) < 0.9 * int(limit[0])


def _mount_point(controllers: str) -> str:
    if controllers:
        return f"{_TOP}/{controllers.removeprefix('name=')}"
    return _TOP if os.path.exists(f"{_TOP}/cgroup.procs") else f"{_TOP}/unified"


def _read_lines(path: str) -> list[str]:
    try:
        with open(path, "rb", buffering=0) as file:
            return os.fsdecode(file.read()).splitlines()
    except OSError:
        return []
