"""Stops containers by their records on disk, without a running engine. All calls block."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cluster.engine import records
from cluster.engine.bundles import root_copies
from cluster.engine.cgroups import detection
from cluster.engine.containers import launcher
from cluster.engine.executors import external
from cluster.engine.sandboxes import pod_directories
from cluster.engine.shim.shim import KILL_NOW
from cluster.engine.system import linux

_DEATH_TIMEOUT_S = 10.0
_RECORDING_S = 2.0
_KILLERS = 16


def terminate(data_dirs: Iterable[str], grace_s: float) -> None:
    """Send all containers of these nodes their stop signal, and wait until they have exited.

    Each container gets `grace_s`, or its pod's grace period if that is shorter, and is then killed.
    """
    deadlines: dict[records.Process, float] = {}
    for folder in (each for data_dir in data_dirs for each in records.folders(data_dir)):
        if shim := _alive(folder):
            record = records.read_json(folder, "spec.json") or {}
            own_s = record.get("grace_s", grace_s)
            deadlines[shim] = time.monotonic() + min(grace_s, own_s)
            if record.get("is_sandbox"):  # Its exit code would otherwise look like its own result.
                with contextlib.suppress(OSError):
                    Path(folder, records.SHUTDOWN).touch()
            with contextlib.suppress(ProcessLookupError):
                os.kill(shim.pid, signal.SIGTERM)
    for shim in sorted(deadlines, key=deadlines.__getitem__):
        _wait_for_exit(shim, deadlines[shim])
        _kill([shim], KILL_NOW)  # The shim kills its container, and records when it exited.
    recording_deadline = time.monotonic() + _RECORDING_S
    for shim in deadlines:
        _wait_for_exit(shim, recording_deadline)


def _wait_for_exit(process: records.Process, deadline: float) -> None:
    while process.is_alive() and time.monotonic() < deadline:
        time.sleep(0.01)


def _alive(folder: str) -> records.Process | None:
    process = records.process_of(folder)
    return process if process is not None and process.is_alive() else None


def kill_container(folder: str) -> int:
    """Kill a container and its shim, and delete its state in the OCI runtime.

    This call blocks, and returns the number of processes killed. Raises TimeoutError if a process
    survives SIGKILL for 10 s.
    """
    if records.process_of(folder) is None:
        # A shim may be about to start. Without this file, it exits before it runs anything.
        with contextlib.suppress(FileNotFoundError):
            os.unlink(os.path.join(folder, "config.json"))
    found: list[records.Process] = []
    for process in (records.process_of(folder), records.init_of(folder)):
        if process is not None and process.is_alive() and process not in found:
            found += [process, *stop_family(process.pid)]
    # proot comes last, because its tracees would otherwise continue on the host's paths.
    tracer = (records.read_json(folder, "init.json") or {}).get("tracer")
    _kill(sorted(found, key=lambda process: process.pid == tracer))
    _wait_gone(found)
    if records.read_json(folder, "exit.json") is None:
        external.delete(folder, records.read_json(folder, "spec.json") or {})
    return len(found)


def kill_all(data_dir: str) -> int:
    """Kill all processes of a node's containers, and return their number."""
    folders = list(records.folders(data_dir))
    with ThreadPoolExecutor(_KILLERS) as pool:
        killed = sum(pool.map(kill_container, folders))
    strays = _find_processes(_is_marked, data_dir)
    if not all(map(records.process_of, folders)):
        for helper in _find_processes(_is_helper, data_dir):
            strays += [helper, *stop_family(helper.pid)]
    _kill(strays)
    _wait_gone(strays)
    groups = detection.for_cleanup(data_dir)
    last = groups.kill("") if groups is not None else 0
    return killed + len(strays) + last


def stop_family(pid: int) -> list[records.Process]:
    """Stop a process and its descendants, so that none forks unseen, and list the descendants."""
    found, parents = [], [pid]
    while parents:
        parent = parents.pop()
        with contextlib.suppress(ProcessLookupError):
            os.kill(parent, signal.SIGSTOP)
        for child in linux.children(parent):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                found.append(records.Process(child, linux.start_ticks(child)))
                parents.append(child)
    return found


def _find_processes(matches: Callable[[str, bytes], bool], data_dir: str) -> list[records.Process]:
    found = []
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            if matches(name, os.fsencode(data_dir) + b"/"):
                found.append(records.Process(int(name), linux.start_ticks(int(name))))
    return found


def _is_helper(pid: str, directory: bytes) -> bool:
    """Recognize the node's shims by their arguments, even if their records are lost."""
    with open(f"/proc/{pid}/cmdline", "rb") as file:
        arguments = file.read().split(b"\0")
    if not launcher.is_helper(arguments) or directory + b"pods" not in arguments:
        return False
    # A cluster in a container on this host may have the same path.
    return os.path.samefile(f"/proc/{pid}/root".encode() + directory, directory)


def _is_marked(pid: str, directory: bytes) -> bool:
    """Recognize unisolated containers by their environment, even if their shim is gone."""
    try:
        with open(f"/proc/{pid}/environ", "rb") as file:
            return b"\0RAYKUBE_MOUNTS=" + directory in b"\0" + file.read()
    except PermissionError:
        # The node's HAProxy changes its user. Root in a container lacks CAP_SYS_PTRACE, and can
        # then read only its arguments.
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            return os.geteuid() == 0 and b"haproxy\0-D\0-C\0" + directory in file.read()


def _kill(processes: list[records.Process], number: int = signal.SIGKILL) -> None:
    for process in processes:
        if process.is_alive():
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, number)


def _wait_gone(processes: list[records.Process]) -> None:
    deadline = time.monotonic() + _DEATH_TIMEOUT_S
    while any(process.is_alive() for process in processes):
        if time.monotonic() > deadline:
            raise TimeoutError("a container's process did not exit after SIGKILL")
        time.sleep(0.005)


def remove_pod_directories(data_dir: str, *, keep_volumes: bool) -> None:
    """Remove the copied roots and outside directories of a node whose containers are stopped."""
    for folder in filter(records.copied_at_ns, records.folders(data_dir)):
        root_copies.remove(folder)
    for uid in records.pod_uids(data_dir):
        pod_directories.remove(os.path.join(data_dir, "pods", uid), keep_volumes=keep_volumes)
