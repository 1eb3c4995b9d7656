"""Applies the `process` section of `config.json` and executes the container's program.

The built-in executor uses these steps both for a container's first process and for exec commands.
"""

from __future__ import annotations

import contextlib
import errno
import os
import resource
import socket
import sys
from collections.abc import Sequence
from typing import NamedTuple

from cluster.engine.executors import executable, extensions, users
from cluster.engine.executors.bundle import SECCOMP_PROGRAM, Bundle, Json
from cluster.engine.system import (
    capabilities,
    cgroup_membership,
    id_maps,
    linux,
    mapped_users,
    paths,
    seccomp,
    terminal,
)
from cluster.engine.system.owner_marks import OwnerMarks
from cluster.engine.tracing import filters, id_calls, listener, tracer, workers
from cluster.engine.tracing.file_calls import FileCalls
from cluster.engine.tracing.marked_view import MarkedView
from cluster.engine.tracing.path_cache import PathCache
from cluster.engine.tracing.views import View


class HostHandles(NamedTuple):
    """The host resources that a process still needs after it has entered the container's root."""

    cgroups: list[int]
    user_namespace: int | None
    proc: int
    may_set_groups: bool
    tracer_filter: bytes = b""
    tracer_listener: listener.Listener | None = None
    cgroup_namespace: int | None = None
    """The namespace of the container's first process, for an exec command."""


def open_handles(bundle: Bundle, user_namespace: int | None) -> HostHandles:
    """Open the host resources that container setup needs, and set the OOM score adjustment.

    Call this before entering the container's root. Child processes inherit the adjustment.
    """
    with (
        contextlib.suppress(PermissionError),
        open("/proc/self/oom_score_adj", "w", encoding="utf-8") as file,
    ):
        file.write(str(bundle.config["process"]["oomScoreAdj"]))
    cgroups = [
        cgroup_membership.open_for_joining(path) for path in bundle.cgroup.get("members", ())
    ]
    proc = os.open("/proc", os.O_PATH | os.O_DIRECTORY)
    return HostHandles(cgroups, user_namespace, proc, _may_set_groups())


def emulate_ids(bundle: Bundle, process: Json, host: HostHandles) -> HostHandles:
    """Start a tracer for the next child process, if the container needs emulated users."""
    if not bundle.record.get("emulates_ids"):
        return host
    mount_points = [mount["destination"] for mount in bundle.config["mounts"]]
    if marks := OwnerMarks.load(bundle.folder):
        view: View = MarkedView(mount_points, marks, PathCache(bundle.folder))
    else:
        view = View(mount_points)
    handlers = id_calls.HANDLERS | view.handlers() | FileCalls(view).handlers()
    traces_fstat = bool(bundle.record.get("traces_fstat"))
    notified = None
    if listener.is_supported():
        notified = listener.Listener(translates=False, traces_fstat=traces_fstat)
    sources = [mount["source"] for mount in bundle.config["mounts"]]
    can_block = workers.can_block(filter(os.path.isabs, sources), bundle.folder)
    if not tracer.trace_next_child(process, view, handlers, listener=notified, can_block=can_block):
        return host
    code = filters.for_users(handlers, traces_fstat=traces_fstat)
    return host._replace(tracer_filter=code, tracer_listener=notified)


def _may_set_groups() -> bool:
    """Whether setgroups is allowed. It is denied in a user namespace created without privileges."""
    try:
        with open("/proc/self/setgroups", "rb") as file:
            return file.read() != b"deny\n" and not id_maps.available().is_single
    except FileNotFoundError:  # The kernel has no user namespaces.
        return True


def seal() -> None:
    """Protect this process and its children from the container, before entering it.

    The process is made non-dumpable, so that accessing it requires CAP_SYS_PTRACE. Python's
    importers are removed, so that no module can be loaded from the container's files.
    """
    linux.prctl(linux.PR_SET_DUMPABLE, 0)
    sys.meta_path.clear()


def take_streams(root: int, bundle: Bundle, process: Json, pipes: Sequence[int | None]) -> int:
    """Set up the standard streams, and return the terminal's master descriptor, or -1 if none.

    The streams are owned by the container's user, who can therefore open /dev/stdout.
    """
    owner = mapped_users.host_id(
        bundle.config["linux"].get("uidMappings", ()), process["user"]["uid"]
    )
    if bundle.record.get("emulates_ids"):
        owner = 0
    if process["terminal"]:
        master, slave = terminal.new(root) if bundle.is_isolated else os.openpty()
        os.fchown(slave, owner, -1)
        terminal.take(slave)
        return master
    for number, pipe in enumerate(pipes):
        if pipe is not None:
            os.fchown(pipe, owner, -1)
        os.dup2(paths.open_null(root) if pipe is None else pipe, number)
    return -1


def program(bundle: Bundle, process: Json, host: HostHandles, report: socket.socket) -> None:
    """Execute the container's program. Raises OSError if that fails.

    A successful exec closes the descriptor `report`, which signals success to the parent.
    """
    env = environment(process, "/")
    _change_directory(bundle, process["cwd"])
    drop_privileges(bundle, process, host, report)
    if extensions.KEY in process:
        extensions.apply(process, env, report)
    executable.run(process["args"], env)


def environment(process: Json, root_path: str) -> dict[str, str]:
    env = dict(each.partition("=")[::2] for each in process["env"])
    if not env.get("HOME"):
        with paths.directory(root_path) as root:
            env["HOME"] = users.home(root, process["user"]["uid"])
    return env


def _change_directory(bundle: Bundle, cwd: str) -> None:
    try:
        if not bundle.is_isolated:
            os.chdir(cwd)
            return
        with paths.directory("/") as root, paths.resolve(root, cwd) as found:
            os.fchdir(found.descriptor)
    except OSError as error:
        raise OSError(f'chdir to cwd ("{cwd}") failed: {error.strerror}') from None


def apply_limits(process: Json, host: HostHandles) -> None:
    """Set the container's resource limits and join its cgroups."""
    for limit in process["rlimits"]:
        resource.setrlimit(getattr(resource, limit["type"]), (limit["soft"], limit["hard"]))
    for descriptor in host.cgroups:
        os.write(descriptor, b"0")


def drop_privileges(
    bundle: Bundle, process: Json, host: HostHandles, report: socket.socket | None
) -> None:
    """Join the cgroups, close all host file descriptors, and switch to the container's user."""
    if profile := process.get("apparmorProfile"):
        _confine(host.proc, profile)
    apply_limits(process, host)  # This is late, so that the setup is not charged to the container.
    # A new namespace has the current cgroup as its root, so the process must have joined that.
    if host.cgroup_namespace is not None:
        linux.enter_namespace(host.cgroup_namespace, "cgroup")
    elif "cgroup" in bundle.namespaces:
        linux.unshare(linux.CLONE_NEWCGROUP)
    linux.new_session_keyring()
    is_root = os.geteuid() == 0
    if host.user_namespace is not None:
        linux.enter_namespace(host.user_namespace)
        seal()  # A change of credentials resets the flag.
    if host.tracer_listener is not None and report is not None:  # A hook has no `report`.
        host.tracer_listener.install()
    # Even a close-on-exec descriptor could be reached through /proc/self/fd during the exec.
    kept = [report.fileno()] if report else []
    linux.close_files_except(*kept, *extensions.descriptors(process))
    if process["noNewPrivileges"]:
        linux.prctl(linux.PR_SET_NO_NEW_PRIVS, 1)
    if host.tracer_filter:
        seccomp.install(host.tracer_filter)
    code = bytes.fromhex(bundle.config["annotations"].get(SECCOMP_PROGRAM, ""))
    # Without no_new_privs, installing a filter needs a capability that is about to be dropped.
    if code and is_root and not process["noNewPrivileges"]:
        seccomp.install(code)
    if is_root:
        _change_user(process, host)
    if code and process["noNewPrivileges"]:
        seccomp.install(code)


def _confine(proc: int, profile: str) -> None:
    """Apply an AppArmor profile at the next exec."""
    try:
        descriptor = os.open("self/attr/exec", os.O_WRONLY, dir_fd=proc)
        os.write(descriptor, f"exec {profile}".encode())
    except OSError as error:
        raise OSError(f"apparmor profile {profile}: {error.strerror}") from None


def _change_user(process: Json, host: HostHandles) -> None:
    user, mask = process["user"], capabilities.mask_of(process["capabilities"]["bounding"])
    capabilities.limit_bounding_set(mask)
    linux.prctl(linux.PR_SET_KEEPCAPS, 1)
    try:
        if host.may_set_groups:
            os.setgroups(user["additionalGids"])
        os.setgid(user["gid"])
        os.setuid(user["uid"])
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        raise OSError(
            f"failed to run as user {user['uid']} and group {user['gid']}: the user namespace does "
            "not map all of the container's IDs. Use lower IDs, or extend the user's ranges in "
            "/etc/subuid and /etc/subgid"
        ) from None
    seal()
    # A user other than root loses the capabilities only at the exec, and extensions run before it.
    is_effective = user["uid"] == 0 or extensions.KEY not in process
    linux.set_capabilities(mask, is_effective=is_effective)
