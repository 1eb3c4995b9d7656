"""Finds the processes whose I/O would bypass a file system that is mounted over their volume."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator

from cluster.kubelet.faults.helpers.io_rules import compile_glob


def unescape(field: str) -> str:
    """Decode a path in /proc/PID/mountinfo."""
    return re.sub(r"\\(\d{3})", lambda code: chr(int(code[1], 8)), field)


def processes(namespace: os.stat_result) -> list[int]:
    """Return the processes in a container's mount namespace."""
    pids = []
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if os.path.samestat(os.stat(f"/proc/{pid}/ns/mnt"), namespace):
                pids.append(int(pid))
    return pids


def in_volume(container_pid: int, volume_path: str) -> set[str]:
    """Return the paths that a container has open in a volume. Directories end with a slash."""
    paths: set[str] = set()
    try:
        namespace = os.stat(f"/proc/{container_pid}/ns/mnt")
    except OSError:  # The container has exited, or cannot be inspected.
        return paths
    for pid in processes(namespace):
        with contextlib.suppress(OSError):
            for link, path in _open_paths(pid):
                if f"{path}/".startswith(f"{volume_path}/"):
                    paths.add(path + "/" * _is_directory(link))
    return paths


def bypassing(paths: set[str], glob: str) -> str:
    """Return an open path through which a file that matches `glob` may be accessed, or ""."""
    pattern = compile_glob(glob)
    return max((path for path in paths if path[-1] == "/" or pattern.fullmatch(path)), default="")


def _open_paths(pid: int) -> Iterator[tuple[str, str]]:
    for name in (*(f"fd/{number}" for number in os.listdir(f"/proc/{pid}/fd")), "cwd"):
        with contextlib.suppress(FileNotFoundError):
            yield f"/proc/{pid}/{name}", os.readlink(f"/proc/{pid}/{name}")


def _is_directory(link: str) -> bool:
    """Test the file's type without `stat`, which another fault may delay."""
    try:
        os.close(os.open(link, os.O_PATH | os.O_DIRECTORY))
    except OSError:
        return False
    return True
