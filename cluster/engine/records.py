"""Reads, writes and removes the container records on disk.

`DATA/pods/UID/containers/NAME/ATTEMPT/` is a bundle (`executors.bundle`). The kubelet also writes
`user.json` there. The shim writes `process.json` for itself, `init.json` for the container's first
process, and `exit.json`. All are disposable, because no container survives a power cut.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import stat
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from actors import state_files
from cluster.engine.executors.bundle import SESSIONS
from cluster.engine.interface.containers import Container, User
from cluster.engine.system import linux

MEMORY = "memory.json"
COPIED = "copied"
"""An empty file, which is created after an image has been copied to the bundle's root."""
UNKNOWN_EXIT_CODE = 137
SHUTDOWN = "shutdown"
"""This file marks a container of `Cluster.run` that its node's shutdown has stopped."""
UNKNOWN = "ContainerStatusUnknown"


@dataclass(frozen=True)
class Process:
    """Identifies a process by its PID and start time, because a PID alone may be reused."""

    pid: int
    start_ticks: int

    def is_alive(self) -> bool:
        try:
            same = linux.start_ticks(self.pid) == self.start_ticks
            return same and not linux.is_zombie(self.pid)
        except (FileNotFoundError, ProcessLookupError):
            return False


def folder_of(data_dir: str, pod_uid: str, name: str, attempt: int) -> str:
    return os.path.join(data_dir, "pods", pod_uid, "containers", name, str(attempt))


def pod_uids(data_dir: str) -> list[str]:
    """Return the UIDs of the pods with a directory on this node, even without containers."""
    return _names(os.path.join(data_dir, "pods"))


def folders(data_dir: str) -> Iterator[str]:
    """Yield every container directory of a node. A container's instances are in start order."""
    pods = os.path.join(data_dir, "pods")
    for uid in _names(pods):
        for name in _names(os.path.join(pods, uid, "containers")):
            base = os.path.join(pods, uid, "containers", name)
            for attempt in sorted(filter(str.isdigit, _names(base)), key=int):
                yield os.path.join(base, attempt)


def _names(path: str) -> list[str]:
    try:
        return sorted(os.listdir(path))
    except FileNotFoundError:
        return []


def read_json(folder: str, name: str) -> dict[str, Any] | None:
    return state_files.read_disposable_json(os.path.join(folder, name), dict)


def process_of(folder: str, name: str = "process.json") -> Process | None:
    """Return the shim process that is recorded in a container's directory, or None."""
    record = read_json(folder, name)
    return Process(record["pid"], record["start_ticks"]) if record else None


def init_of(folder: str) -> Process | None:
    """Return the container's first process."""
    return process_of(folder, "init.json")


def exec_sessions(folder: str) -> list[Process]:
    """Return the exec sessions of a container without a cgroup. Some may have been killed."""
    names = _names(os.path.join(folder, SESSIONS))
    return [Process(*map(int, name.split("-"))) for name in names]


def group_of(record: Mapping[str, Any]) -> str:
    """Return a container's cgroup path in the node's tree from its `spec.json`, or ""."""
    return str((record.get("cgroup") or {}).get("path", ""))


def shared_inodes(folder: str) -> frozenset[int]:
    """Return the inodes that a container's copied root shares with its image."""
    settings = (read_json(folder, "spec.json") or {}).get("traced") or {}
    return frozenset(settings.get("shared_inodes", ()))


def is_sandbox(folder: str) -> bool:
    """Return whether a container is from `Cluster.run`."""
    return bool((read_json(folder, "spec.json") or {}).get("is_sandbox"))


def copied_at_ns(folder: str) -> int:
    """Return the time after which changes in a bundle's root are the container's, or 0."""
    try:
        return os.stat(os.path.join(folder, COPIED)).st_ctime_ns
    except FileNotFoundError:
        return 0


def load(folder: str) -> Container | None:
    """Load the container in a directory, or return None if it has no record of a start."""
    spec, process = read_json(folder, "spec.json"), read_json(folder, "process.json")
    if spec is None or process is None:
        return None
    common = Container(
        pod_uid=spec["pod_uid"],
        name=spec["name"],
        attempt=spec["attempt"],
        container_id=spec["id"],
        log_path=spec["log"],
        running=True,
        started_at_s=process["started_at"],
        image_id=spec.get("image_id", ""),
        user=_user_of(folder),
    )
    ended = read_json(folder, "exit.json")
    if ended is None and Process(process["pid"], process["start_ticks"]).is_alive():
        return common
    container = _ended(common, ended or read_json(folder, "exit.json"))
    if container.exit_code and (read_json(folder, MEMORY) or {}).get("is_exceeded"):
        return replace(container, reason="OOMKilled")
    if container.reason != UNKNOWN and os.path.exists(os.path.join(folder, SHUTDOWN)):
        return replace(container, reason="NodeShutdown")
    return container


def _user_of(folder: str) -> User | None:
    """Read a container's `user.json`.

    Return None if the container has not started yet, or was started by a release that did not write
    the file.
    """
    found = read_json(folder, "user.json")
    return User(found["uid"], found["gid"], tuple(found["groups"])) if found else None


def _ended(container: Container, record: dict[str, Any] | None) -> Container:
    if record is None:  # The shim was killed, so the exit was not recorded.
        return replace(
            container,
            running=False,
            exit_code=UNKNOWN_EXIT_CODE,
            signal=9,
            finished_at_s=container.started_at_s,
            reason=UNKNOWN,
            message="The container's supervising process was killed",
        )
    return replace(
        container,
        running=False,
        exit_code=record["exit_code"],
        signal=record["signal"],
        finished_at_s=record["finished_at"],
        reason=record.get("reason") or ("Completed" if record["exit_code"] == 0 else "Error"),
        message=record.get("message", ""),
    )


def remove_tree(path: str) -> None:
    """Remove a directory, including overlayfs work directories that have no permissions."""

    def make_accessible(function: Any, failed: str, _info: Any) -> None:
        # The removal of a pod can overlap with that of one of its containers.
        with contextlib.suppress(FileNotFoundError):
            if failed != path:  # The tree's parent is not ours to change.
                os.chmod(os.path.dirname(failed), stat.S_IRWXU)
            # A file keeps its mode, because it can be a hard link into an image's layer.
            if stat.S_ISDIR(os.lstat(failed).st_mode):
                os.chmod(failed, stat.S_IRWXU)
            if function in (os.unlink, os.rmdir):
                function(failed)
            else:  # It could not be listed.
                shutil.rmtree(failed, onerror=make_accessible)

    try:
        if os.path.islink(path):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
        elif os.path.lexists(path):
            shutil.rmtree(path, onerror=make_accessible)
    except RecursionError:  # A container can nest directories deeper than Python can recurse.
        _remove_deep_tree(path)
    except OSError as error:
        # Newer Pythons do not recurse, but need a descriptor for each level and report full paths.
        if error.errno not in (errno.EMFILE, errno.ENAMETOOLONG):
            raise
        _remove_deep_tree(path)


def _remove_deep_tree(path: str) -> None:
    remove = ["rm", "-rf", "--", path]
    result = subprocess.run(remove, capture_output=True, check=False)
    if result.returncode:
        # Only -execdir works on very long paths. It rejects a $PATH that has a relative entry.
        find = [shutil.which("find") or "find", os.path.abspath(path), "-type", "d"]
        find += ["!", "-perm", "-700", "-execdir", shutil.which("chmod") or "chmod"]
        find += ["u+rwx", "{}", ";"]
        subprocess.run(find, env={"PATH": os.defpath}, capture_output=True, check=False)
        result = subprocess.run(remove, capture_output=True, check=False)
    if result.returncode:
        cause = result.stderr[-200:].decode(errors="replace")
        raise OSError(f"failed to remove {path}: {cause}") from None
