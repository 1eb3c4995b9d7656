"""Forks a node's shims and exec sessions, which avoids starting a Python interpreter for each.

Standard input is a SOCK_SEQPACKET socket connected to the kubelet. Each packet contains a
container's directory and a socket for the response. An exec packet also contains a file with the
request. The launcher exits when the kubelet closes its socket.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import signal
import socket
import sys

from cluster.engine.system import linux

_CONTROL = 0
_PATH_SIZE_BYTES = 8192
_PROTECTED = "RAYKUBE_READ_ONLY_EXECUTABLE"


def main() -> None:
    linux.close_files_except()  # Subprocesses of uvloop inherit the kubelet's sockets.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    if _PROTECTED not in os.environ:
        _restart_from_read_only_mount()
    # `shutil` would load these libraries, and each mapping makes every fork and exit slower.
    sys.modules.update(dict.fromkeys(("bz2", "lzma")))  # type: ignore[arg-type]
    # These imports take most of the startup time, so they come after the restart.
    for name in ("session", "shim"):
        importlib.import_module(f"{__package__}.{name}")
    _reset_signals()
    os.umask(0o022)
    os.chdir("/")
    control = socket.socket(fileno=_CONTROL)
    gc.freeze()  # A collection in a child would copy every page that it visits.
    while True:
        folder, descriptors, _, _ = socket.recv_fds(control, _PATH_SIZE_BYTES, 2)
        if not folder:
            os._exit(0)
        try:
            if linux.fork() == 0:
                _serve(os.fsdecode(folder), descriptors)
        except OSError as error:
            os.write(descriptors[0], f"failed to fork a helper process: {error}".encode())
        for descriptor in descriptors:
            os.close(descriptor)


def _reset_signals() -> None:
    """Reset ignored and blocked signals, which containers would otherwise inherit.

    SIGCHLD stays ignored, so that the launcher's children are reaped automatically.
    """
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP, signal.SIGCHLD}:
        signal.signal(number, signal.SIG_DFL)
    linux.stop_ignoring_reserved_signals()
    # A handler, unlike SIG_IGN, is reset by exec.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])


def _serve(folder: str, descriptors: list[int]) -> None:
    """Run as a container shim or an exec session in a forked child. This never returns."""
    try:
        from cluster.engine.shim import session, shim

        for descriptor in descriptors:
            os.set_inheritable(descriptor, False)
        response = socket.socket(fileno=descriptors[0])
        os.setsid()
        os.dup2(1, _CONTROL)  # Standard output is /dev/null.
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        linux.prctl(linux.PR_SET_CHILD_SUBREAPER, 1)
        if descriptors[1:]:
            session.run(folder, response, descriptors[1])
        else:
            shim.run(folder, response)
    except BaseException as failure:
        with contextlib.suppress(OSError):
            response.send((str(failure) or repr(failure)).encode(errors="replace")[:4096])
    finally:
        os._exit(0)


def _restart_from_read_only_mount() -> None:
    """Re-execute Python from a read-only mount. This returns only if that is impossible.

    A container whose command is /proc/self/exe runs the helper's executable. Without the read-only
    mount, root in the container could then modify that host file (CVE-2019-5736).
    """
    executable = os.readlink("/proc/self/exe")
    ours, theirs = socket.socketpair()
    child = os.fork()
    if child == 0:
        try:
            ours.close()
            if os.geteuid() != 0:
                linux.new_user_namespace(0, 0)
            linux.unshare(linux.CLONE_NEWNS)
            linux.mount("", "/", flags=linux.MS_REC | linux.MS_SLAVE)
            linux.mount(executable, executable, flags=linux.MS_BIND)
            linux.add_mount_flags(os.open(executable, os.O_PATH), linux.MS_RDONLY)
            theirs.send(b"r")
            theirs.recv(1)  # The dynamic loader needs the mount's path to find libraries.
        finally:
            os._exit(0)
    theirs.close()
    if ours.recv(1):
        ours.set_inheritable(True)
        environment = {**os.environ, _PROTECTED: "1"}
        with contextlib.suppress(OSError):
            os.execve(f"/proc/{child}/root{executable}", sys.orig_argv, environment)
    ours.close()
