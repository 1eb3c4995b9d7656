"""The process that serves the FUSE file system of an I/O fault.

Its requests come from the container, so it runs with the identity of the container's first process
and can see only the volume. Each message from the helper contains all rules, and each response
contains the observed effects. After the helper has exited, files that are still open are served
without faults.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import resource
import select
import signal
import socket
import sys
import threading
from importlib.machinery import BuiltinImporter
from typing import NoReturn

from cluster.engine.system import capabilities, linux
from cluster.kubelet.faults.helpers import passthrough
from cluster.kubelet.faults.helpers.io_rules import IoRules
from cluster.kubelet.faults.helpers.serving import MESSAGE_BYTES_MAX, Target

_FILE_CAPABILITIES = (
    "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "SETUID", "SETGID", "MKNOD", "SETFCAP",
)  # fmt: skip


def create_mounts(device: int, subtype: str) -> tuple[int, int]:
    """Return two detached mounts: the working directory, and a FUSE file system to serve it."""
    volume = linux.clone_mount(".")
    linux.restrict(volume, linux.ATTR_NODEV)  # No device cgroup applies to the server.
    flags = os.statvfs(".").f_flag & (linux.MS_RDONLY | linux.MS_NOEXEC)
    options = (
        f"fd={device} rootmode=40000 user_id={os.getuid()} group_id={os.getgid()} "
        f"subtype={subtype} allow_other default_permissions"
    )
    flags |= linux.MS_NOSUID | linux.MS_NODEV
    return volume, linux.new_mount("fuse", flags, options.split())


def run(target: Target, volume: int, device: int, proc: int, helper: socket.socket) -> NoReturn:
    """Drop privileges and serve the FUSE file system. Call this in a newly forked process.

    `volume` is a detached mount of the volume, and `proc` is the host's /proc.
    """
    try:
        status = target.status()
        descriptors = os.open("self/fd", os.O_PATH | os.O_DIRECTORY, dir_fd=proc)
        linux.close_files_except(volume, device, descriptors, target.exited, helper.fileno())
        os.dup2(1, 0)  # The kubelet treats EOF on its socket as the helper's exit.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        logging.disable()  # The container must not be able to fill the kubelet's log.
        confine(volume, status)
        rules = IoRules()
        threading.Thread(target=_follow, args=(helper, target.exited, rules), daemon=True).start()
        passthrough.serve(device, passthrough.Passthrough(rules, descriptors))
    except Exception as error:
        os.write(2, f"the file server of an I/O fault failed: {error!r}\n".encode())
    finally:
        os._exit(0)


def confine(volume: int, status: dict[str, list[str]]) -> None:
    """Enter the volume, and take the identity in `status`, which is like /proc/PID/status."""
    # From here on, an import would execute a file that the container can write.
    sys.meta_path[:] = [BuiltinImporter]
    os.fchdir(volume)
    os.chroot(".")
    os.umask(0)  # The kernel has applied the client's umask.
    os.nice(max(0, -os.nice(0)))
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    linux.prctl(linux.PR_SET_SECUREBITS, linux.SECBIT_NO_SETUID_FIXUP)
    with contextlib.suppress(PermissionError):  # An unprivileged user namespace forbids it.
        os.setgroups([int(group) for group in status["Groups"]])
    os.setgid(int(status["Gid"][1]))
    os.setuid(int(status["Uid"][1]))
    linux.set_capabilities(int(status["CapPrm"][0], 16) & capabilities.mask_of(_FILE_CAPABILITIES))
    linux.prctl(linux.PR_SET_NO_NEW_PRIVS, 1)
    linux.prctl(linux.PR_SET_DUMPABLE, 0)


def _follow(helper: socket.socket, container_exited: int, rules: IoRules) -> None:
    with contextlib.suppress(OSError):
        while message := helper.recv(MESSAGE_BYTES_MAX):
            rules.replace(json.loads(message)["rules"])
            helper.send(json.dumps(rules.take_observed()).encode())
    rules.replace({})
    select.select([container_exited], [], [])
    os._exit(0)
