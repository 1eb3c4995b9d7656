"""A pod's directories outside `DATA/pods/UID`, on nodes that cannot mount. All calls block.

The tracer passes host paths to the kernel, which limits a Unix socket's path to 107 bytes. Root
file systems and emptyDir volumes therefore need shorter paths than the pod's directory has. Links
in the pod's directory record the locations.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import tempfile
import threading
from collections.abc import Sequence

from cluster.engine import records

_SHORT, _SHARED_MEMORY = "short", "host-shm"
_PREFIX = "raykube-pod-"
_DATA_DIR_BYTES_MAX = 48
"""Leaves 48 bytes for a socket's path in the container. vLLM needs 41."""
_creating = threading.Lock()


def create_short(pod_folder: str) -> str:
    """Create an empty directory with a short path, which is removed with the pod at the latest."""
    data_dir = os.path.realpath(os.path.dirname(os.path.dirname(pod_folder)))
    is_short = len(os.fsencode(data_dir)) <= _DATA_DIR_BYTES_MAX
    parents = [data_dir] if is_short else ["/var/tmp", tempfile.gettempdir(), data_dir]
    return _create_in(
        _ensure(os.path.join(pod_folder, _SHORT), parents, "_" if is_short else _PREFIX)
    )


def shared_memory(pod_folder: str) -> str:
    """Return the directory that the pod's containers see as /dev/shm."""
    parent = _ensure(os.path.join(pod_folder, _SHARED_MEMORY), ["/dev/shm", pod_folder], _PREFIX)
    os.makedirs(path := os.path.join(parent, "shm"), exist_ok=True)
    os.chmod(path, 0o1777)
    return path


def _ensure(link: str, parents: Sequence[str], prefix: str) -> str:
    with _creating:
        if not _is_ours(link):  # The directory does not survive a move to another host.
            remove_linked(link)
            os.makedirs(os.path.dirname(link), exist_ok=True)
            parent = next(filter(_is_usable, parents), parents[-1])
            os.symlink(_create_in(parent, prefix), link)
        return os.readlink(link)


def _create_in(parent: str, prefix: str = "") -> str:
    """Create a directory like `tempfile.mkdtemp`, but with only four random characters."""
    while True:
        with contextlib.suppress(FileExistsError):
            os.mkdir(path := os.path.join(parent, prefix + secrets.token_urlsafe(3)), 0o700)
            return path


def _is_usable(parent: str) -> bool:
    if not os.access(parent, os.W_OK):
        return False
    return parent == "/dev/shm" or not os.statvfs(parent).f_flag & os.ST_NOEXEC


def _is_ours(link: str) -> bool:
    try:
        return os.lstat(os.readlink(link)).st_uid == os.geteuid()
    except OSError:
        return False


def remove_linked(link: str) -> None:
    """Remove a link and the directory that it names. Do nothing if the path is not a link."""
    # An exited container's root is removed in the background, which can overlap with this removal.
    with contextlib.suppress(FileNotFoundError):
        if _is_ours(link):
            records.remove_tree(os.readlink(link))
    with contextlib.suppress(FileNotFoundError):
        if os.path.islink(link):
            os.unlink(link)


def remove(pod_folder: str, *, keep_volumes: bool = False) -> None:
    remove_linked(os.path.join(pod_folder, _SHARED_MEMORY))
    if not keep_volumes:
        remove_linked(os.path.join(pod_folder, _SHORT))
