"""Runs an OCI bundle under proot, which translates paths and user IDs by tracing system calls.

The container's first process and each exec command get their own proot process, with the same
bindings. The caller must be a subreaper, or the child of one (see `proot_entry`).
"""

from __future__ import annotations

import contextlib
import marshal
import os
import socket
import sys
from collections.abc import Sequence

from actors import syscalls
from cluster.engine.executors import become, proot_filter
from cluster.engine.executors.bundle import (
    SECCOMP_PROGRAM,
    Bundle,
    Json,
    ProgramError,
    StartedProcess,
)
from cluster.engine.system import descendants, landlock, linux

_IMPORT_ROOT = os.path.realpath(os.path.join(os.path.dirname(__file__), "../../.."))
_BOOT = (
    "import sys; sys.path.append(sys.argv[1]); "
    "from cluster.engine.executors.proot_entry import main; main()"
)
_ERROR_BYTES_MAX = 1000


def execute(bundle: Bundle, process: Json, pipes: Sequence[int | None]) -> StartedProcess:
    """Start a process in the container. Raises OSError."""
    root = bundle.record["proot"]["root"]
    master, default = (
        os.openpty() if process["terminal"] else (None, os.open(os.devnull, os.O_RDWR))
    )
    streams = [default if each is None else each for each in pipes]
    # `proot_entry` needs the host's Python. The mount point is removed again, so that a program
    # that walks the container's files never descends into the host's.
    host = f"/dev/.host-{os.getpid()}"
    os.makedirs(root + host, exist_ok=True)
    report, report_writer = os.pipe()
    errors = syscalls.memfd_create("proot-errors")
    tracer = os.fork()
    if tracer == 0:
        try:
            os.dup2(errors, 2)
            _send_request(bundle, process, [report_writer, *streams])
            _exec_proot(bundle, process, host)
        except BaseException as failure:
            os.write(2, str(failure).encode(errors="replace"))
        finally:
            os._exit(1)
    os.close(report_writer)
    os.close(default)
    with open(report, "rb") as file:
        pid, _, error = file.read().partition(b"\n")
    with contextlib.suppress(OSError):
        os.rmdir(root + host)
    if error or not pid:
        descendants.kill_all(tracer)
        error = error or b"proot failed: " + os.pread(errors, _ERROR_BYTES_MAX, 0)
        raise ProgramError(error.decode(errors="replace"))
    return StartedProcess(int(pid), master, tracer=tracer)


def _send_request(bundle: Bundle, process: Json, descriptors: list[int]) -> None:
    """Replace stdin with a socket that holds the request for `proot_entry`."""
    settings = bundle.record["proot"]
    request = process | {
        "env": become.environment(process, settings["root"]),
        "seccomp": bytes.fromhex(bundle.config["annotations"].get(SECCOMP_PROGRAM, "")),
    }
    file = syscalls.memfd_create("request")
    os.pwrite(file, marshal.dumps(request), 0)
    if landlock.is_available():
        descriptors.append(landlock.create_ruleset(filter(os.path.exists, settings["writable"])))
    ours, theirs = socket.socketpair()
    with ours, theirs:
        socket.send_fds(ours, [b"r"], [file, *descriptors])
        os.dup2(theirs.fileno(), 0)


def _exec_proot(bundle: Bundle, process: Json, host: str) -> None:
    settings, user = bundle.record["proot"], process["user"]
    command = [settings["program"], "-r", settings["root"], "-w", "/"]
    command += ["-i", f"{user['uid']}:{user['gid']}", "-b", f"/:{host}"]
    for target, source in settings["bindings"].items():
        command += ["-b", f"{source}:{target}!"]  # With "!", proot does not follow a link there.
    command += [*_python_command(host), "-SsPB", "-c", _BOOT, host + _IMPORT_ROOT]
    env = {
        **os.environ,
        "PYTHONHOME": host + os.path.realpath(sys.base_prefix),
        "PYTHONUTF8": "1",
        "PROOT_LOADER": settings["loader"],
    }
    if settings["is_old"]:  # Its seccomp filter fails since Linux 4.8, so it traces every call.
        env["PROOT_NO_SECCOMP"] = "1"
    if network := bundle.namespaces.get("network"):
        linux.setns(network)
    become.apply_limits(process, become.open_handles(bundle, None))
    linux.close_files_except()
    linux.prctl(linux.PR_SET_NO_NEW_PRIVS, 1)
    linux.install_seccomp_filter(proot_filter.build())
    os.execve(command[0], command, env)


def _python_command(host: str) -> list[str]:
    """Return a command that runs this Python with the host's libraries, which are below `host`."""
    with open("/proc/self/maps", "rb") as file:
        mapped = [os.fsdecode(line.split(maxsplit=5)[-1].strip()) for line in file]
    libraries = [host + path.removesuffix(" (deleted)") for path in mapped if ".so" in path]
    linker = next(path for path in libraries if os.path.basename(path).startswith("ld-"))
    # On nested overlays, the kernel's paths lack the mount point, so libpython needs its own entry.
    own_libraries = host + os.path.realpath(os.path.join(sys.base_prefix, "lib"))
    search_path = ":".join(dict.fromkeys([*map(os.path.dirname, libraries), own_libraries]))
    return [linker, "--library-path", search_path, host + os.path.realpath(sys.executable)]
