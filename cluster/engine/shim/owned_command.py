"""Supervises a node-owned command, as the subreaper of all its processes.

Unlike with `kubectl exec`, a kill reaches the processes that have left the command's session,
orphans are reaped, and background processes can keep writing to the command's streams.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import socket
import time
from collections.abc import Iterable, Sequence
from functools import partial

from actors import syscalls
from cluster.engine.executors import bundle, extensions, transfers, users
from cluster.engine.executors.bundle import Bundle, Json, ProgramError
from cluster.engine.shim.creator import Creator
from cluster.engine.system import cgroup_membership, descendants, linux, paths
from cluster.engine.system.owner_marks import OwnerMarks
from cluster.engine.tracing.marked_view import UntracedLinks
from cluster.engine.tracing.path_cache import PathCache

_KILLED_CODE = 128 + signal.SIGKILL
_HOST_COUNTERS = "/proc/vmstat"
_KILL_TIMEOUT_S = 4.0
_KILL_PAUSE_S = 0.005
_READ_BYTES = 64 << 10
_LOG_PAUSE_S = 0.01


class OwnedCommand:
    def __init__(
        self, container: Bundle, process: Json, pipes: Sequence[int | None], options: Json
    ) -> None:
        """Start the command. `options` is built by `containers.commands`. Raises OSError."""
        self._container = container
        self._init = syscalls.pidfd_open(bundle.init_pid(container.folder))
        kills_file = container.cgroup.get("kills")
        self._limit_watch = cgroup_membership.LimitWatch(kills_file) if kills_file else None
        self._memory_kills = self._count_memory_kills()
        self._statuses: dict[int, int] = {}
        self._status_pipe: int | None = None
        self.outputs: list[int] = []
        """The session's own ends of stdout and stderr, or of the terminal."""
        process = process | {"env": [*process["env"], options["marker"]]}
        if options["user"]:
            try:
                process["user"] = _resolve_user(container, options["user"])
            except OSError as error:
                raise ProgramError(str(error)) from None
        has_switched = process["user"] != container.config["process"]["user"]
        is_traced = any(map(container.record.get, ("emulates_ids", "traced", "proot")))
        self._is_user_emulated = has_switched and is_traced
        if process["terminal"]:
            process["consoleSize"] = {"width": options["columns"], "height": options["rows"]}
        if _supports_extensions(container, process, options):
            container, process = self._extend(process, options)
        self._pid, self.terminal, _, self._tracer = Creator(container, pipes, process).wait()
        for descriptor in extensions.descriptors(process):
            os.close(descriptor)
        self._child_exits = _watch_children()
        is_transfer = extensions.KEY in process and options["transfer"] is not None
        is_nested = "pid" in container.namespaces or bool(container.record.get("executor"))
        self._has_all_processes = self._status_pipe is not None or is_transfer or not is_nested

    def _extend(self, process: Json, options: Json) -> tuple[Bundle, Json]:
        """Replace the shell script that emulates the options with the executor's own steps."""
        container = self._container
        status_writer = None
        links = None
        if options["transfer"] is not None:
            transfers.preload(options["transfer"])
            # The emulation of owners would begin only at an exec.
            container = container._replace(record=container.record | {"emulates_ids": False})
            # Other kinds follow links, which could lead to these descriptors through /proc.
            creates_links = options["transfer"]["kind"] == "unpack"
            if creates_links and (marks := OwnerMarks.load(container.folder)):
                links = UntracedLinks(marks, PathCache(container.folder))
        elif "pid" in container.namespaces:
            self._status_pipe, status_writer = os.pipe()
        steps = extensions.Extensions(options["cwd"], options["transfer"], status_writer, links)
        env = [*process["env"], *(f"{name}={value}" for name, value in options["env"].items())]
        return container, process | {
            "args": options["arguments"],
            "env": env,
            extensions.KEY: steps,
        }

    def report_exit(self, kubelet: socket.socket) -> None:
        """Send the fields of `interactive.Outcome`. A message or a disconnect kills the command."""
        has_exited = self._wait_for_exit(interruptions=[kubelet.fileno(), self._init])
        status = self._read_status() if has_exited else None
        if os.WIFSIGNALED(self._statuses.get(self._tracer, 0)):
            status = None  # Without its tracer, the command has not run on the container's files.
        code = _KILLED_CODE if status is None else _exit_code(status)
        is_clean = status is None and self._kill()
        if status is None:  # The rest of a killed command's output does not belong in the log.
            while self.outputs:
                os.close(self.outputs.pop())
        ran_out_of_memory = self._ran_out_of_memory(code)
        outcome = {
            "code": code,
            "is_user_emulated": self._is_user_emulated,
            "has_exited": status is not None,
            "has_killed_all": is_clean and not has_exited,
            "ran_out_of_memory": ran_out_of_memory,
            "was_host_out_of_memory": ran_out_of_memory and self._has_stayed_below_limit(),
            "is_container_exiting": code >= 128 and self._is_container_exiting(),
        }
        with contextlib.suppress(OSError):
            kubelet.send(json.dumps(outcome).encode())
            # The output belongs to the kubelet until it disconnects.
            while not self._wait([kubelet.fileno()]) or kubelet.recv(1):
                pass

    def wait_for_descendants(self) -> None:
        """Copy the output of background processes to the container's log, until they exit."""
        names = dict(zip(self.outputs, ("stdout", "stderr"), strict=False))
        while self._reap() or names:
            ready = self._wait([*names, self._init])
            if self._init in ready:
                descendants.kill_all(self._tracer)
                return
            for descriptor in ready:
                if not self._copy_to_log(descriptor, names[descriptor]):
                    del names[descriptor]

    def _wait_for_exit(self, interruptions: list[int]) -> bool:
        """Return True once the command has exited, or False after an interruption."""
        pipes = [] if self._status_pipe is None else [self._status_pipe]
        ready: list[int] = []
        self._reap()
        while not (self._pid in self._statuses or self._status_pipe in ready):
            if ready or os.WIFSIGNALED(self._statuses.get(self._tracer, 0)):
                return False
            ready = self._wait([*pipes, *interruptions])
        return True

    def _read_status(self) -> int | None:
        """Return the command's wait status, or None if its reaper was killed first."""
        if self._status_pipe is None:
            return self._statuses[self._pid]
        text = os.read(self._status_pipe, 5)
        return int(text) if text.isdigit() else None

    def _wait(self, descriptors: Iterable[int]) -> list[int]:
        """Return the readable descriptors, or none after a child has exited and was reaped.

        A container cannot finish its exit while a process of its PID namespace is not reaped.
        """
        ready = select.select([*descriptors, self._child_exits], [], [])[0]
        if self._child_exits in ready:
            ready.remove(self._child_exits)
            os.read(self._child_exits, _READ_BYTES)
        self._reap()
        return ready

    def _reap(self) -> bool:
        """Reap the children that have exited, and return whether any remain."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return False
            if not pid:
                return True
            if pid in (self._pid, self._tracer):
                self._statuses.setdefault(pid, status)

    def _kill(self) -> bool:
        """Kill all descendants, and return whether no process of the command can remain."""
        # These two exit by themselves. The reaper must inherit each process whose parent dies.
        spared = {self._tracer}
        if self._status_pipe is not None and self._pid not in self._statuses:
            spared.add(self._pid)
            os.kill(self._pid, signal.SIGCONT)
        deadline_s = time.monotonic() + _KILL_TIMEOUT_S
        while self._reap():
            if time.monotonic() > deadline_s:  # The container is frozen, or its disk hangs.
                return False
            descendants.kill(pid for pid in descendants.find(os.getpid()) if pid not in spared)
            time.sleep(_KILL_PAUSE_S)
        return self._has_all_processes

    def _count_memory_kills(self) -> int:
        own_file = self._container.cgroup.get("kills")
        return cgroup_membership.count_memory_kills(own_file or _HOST_COUNTERS)

    def _ran_out_of_memory(self, code: int) -> bool:
        # The host's counter includes other containers, so it explains only a SIGKILL.
        may_be_affected = code != 0 if self._container.cgroup.get("kills") else code == _KILLED_CODE
        return may_be_affected and self._count_memory_kills() > self._memory_kills

    def _has_stayed_below_limit(self) -> bool:
        if self._limit_watch is not None:
            return self._limit_watch.has_stayed_below_limit()
        # Without a cgroup, the kubelet enforces the limit, and kills the whole container.
        return not self._is_container_exiting()

    def _is_container_exiting(self) -> bool:
        try:
            return linux.is_exiting(bundle.init_pid(self._container.folder))
        except OSError:
            return True

    def _copy_to_log(self, descriptor: int, name: str) -> bool:
        """Pass some output on to the shim, and return whether the stream is still open."""
        try:
            data = os.read(descriptor, _READ_BYTES)
        except BlockingIOError:
            return True
        except OSError:  # The last process has closed the terminal.
            return False
        if not data:
            return False
        # The shims of release 0.4, and those of containers with a terminal, record no pipes.
        with contextlib.suppress(OSError, KeyError):
            pipe = bundle.read(self._container.folder, "init.json")["pipes"][name]
            _write_to_shim(bundle.read(self._container.folder, "process.json"), pipe, data)
        # A forgotten `yes` must not occupy a CPU of the node, outside the container's limits.
        time.sleep(_LOG_PAUSE_S)
        return True


def _write_to_shim(shim: Json, pipe: Json, data: bytes) -> None:
    """Write to a pipe that a shim reads, unless the shim has closed it. Raises OSError."""
    descriptor = os.open(f"/proc/{shim['pid']}/fd/{pipe['descriptor']}", os.O_PATH)
    try:
        # Both the PID and the descriptor's number may have been reused.
        if os.readlink(linux.path_of(descriptor)) == f"pipe:[{pipe['inode']}]":
            with open(linux.path_of(descriptor), "wb") as file:
                file.write(data)
    finally:
        os.close(descriptor)


def _exit_code(status: int) -> int:
    return 128 + os.WTERMSIG(status) if os.WIFSIGNALED(status) else os.WEXITSTATUS(status)


def _watch_children() -> int:
    """Return a descriptor that becomes readable when a child exits."""
    reader, writer = os.pipe2(os.O_NONBLOCK)
    signal.set_wakeup_fd(writer, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    return reader


def _supports_extensions(container: Bundle, process: Json, options: Json) -> bool:
    """Return whether the engine's own code can run under all of the container's restrictions."""
    record = container.record
    if record.get("executor") or "proot" in record or container.has_custom_profile:
        return False
    is_emulated_user = record.get("emulates_ids") and process["user"]["uid"] != 0
    return not (is_emulated_user and options["transfer"] is not None)


def _resolve_user(container: Bundle, name: str) -> Json:
    """Return the OCI `user` for "USER" or "USER:GROUP". Raises OSError."""
    record = container.record
    own: Json = container.config["process"]["user"]
    settings = record.get("traced") or record.get("proot")
    root_path = settings["root"] if settings else f"/proc/{bundle.init_pid(container.folder)}/root"
    with paths.directory(root_path) as root:
        read = partial(paths.read_text, root)
        uid, gid, groups = users.resolve(read, name, None, None, strict_groups=False)
    if uid == own["uid"] and (":" not in name or gid == own["gid"]):
        return own
    # The permission to exec must not grant more than a program in the container could take.
    granted = set(container.config["process"]["capabilities"]["bounding"])
    has_other_users = record["isolation"] != "plain" or os.geteuid() == 0
    if own["uid"] != 0 or not (has_other_users and granted >= {"CAP_SETUID", "CAP_SETGID"}):
        raise OSError(
            f"cannot switch to user {name}: the container must run as root, with the capabilities "
            "SETUID and SETGID"
        )
    return {"uid": uid, "gid": gid, "additionalGids": list(dict.fromkeys([gid, *groups]))}
