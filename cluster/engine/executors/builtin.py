"""The built-in executor, which runs an OCI bundle without an installed OCI runtime.

It implements the part of the OCI runtime specification that the kubelet's bundles use. `start` and
`execute` change the namespaces of the calling process, so call them only in a dedicated process.
"""

from __future__ import annotations

import contextlib
import errno
import os
import signal
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import NoReturn

from cluster.engine.executors import become, extensions, filesystem, hooks
from cluster.engine.executors.become import HostHandles
from cluster.engine.executors.bundle import (
    PAUSE,
    Bundle,
    Json,
    ProgramError,
    StartedProcess,
    init_pid,
)
from cluster.engine.system import cgroup_membership, linux, mapped_users, paths, sysctl

_NEW = {
    "network": linux.CLONE_NEWNET,
    "ipc": linux.CLONE_NEWIPC,
    "uts": linux.CLONE_NEWUTS,
    "pid": linux.CLONE_NEWPID,
}
"""The caller is already in a new mount namespace, and `become` enters the other two last."""
_MOUNTED, _TERMINAL, _ERROR = b"m", b"t", b"e"
_NODE_ERROR = b"n"
_NODE_ERRNOS = (errno.EBUSY, errno.EMFILE, errno.ENFILE, errno.ENODEV, errno.ENOMEM, errno.ENOSPC)
_NO_TRACER = (
    b"raykube: this container cannot change users, because the host forbids ptrace: "
    b"set runAsUser, or give the node's user subordinate IDs\n"
)
_MESSAGE_BYTES_MAX = 4096

Pipes = Sequence[int | None]


def start(bundle: Bundle, pipes: Pipes) -> StartedProcess:
    """Start the container's first process. Raises OSError."""
    namespaces, users = bundle.namespaces, None
    if "user" in namespaces:
        mappings = bundle.config["linux"]
        users = mapped_users.make(mappings["uidMappings"], mappings["gidMappings"])
    host = become.open_handles(bundle, users)
    hook_runner = hooks.Runner(bundle)  # Forked now, to stay in the host's namespaces.
    host = become.emulate_ids(bundle, bundle.config["process"], host)
    for kind, flag in _NEW.items():
        if path := namespaces.get(kind):
            linux.setns(path)
        elif kind in namespaces:
            linux.unshare(flag)
    mounts = os.open("/proc/self/ns/mnt", os.O_RDONLY) if bundle.is_tracked_by_mounts else None
    become.seal()
    started = fork(partial(_first_process, bundle, pipes, host), hook_runner.run)
    return started._replace(mounts=mounts)


def execute(bundle: Bundle, process: Json, pipes: Pipes) -> StartedProcess:
    """Start another process in a running container. Raises OSError."""
    inside = f"/proc/{init_pid(bundle.folder)}/ns"
    if bundle.record["isolation"] == "user":
        linux.enter_owner_of(f"{inside}/mnt")
    kinds = ["net", *(("ipc", "uts", "pid", "mnt") if bundle.is_isolated else ())]
    namespaces = {kind: _open_if_other(inside, kind) for kind in kinds}
    users = _open_if_other(inside, "user") if "user" in bundle.namespaces else None
    cgroups = _open_if_other(inside, "cgroup") if "cgroup" in bundle.namespaces else None
    init_pid(bundle.folder)  # The PID may have been reused before the namespaces were opened.
    host = become.emulate_ids(bundle, process, become.open_handles(bundle, users))
    host = host._replace(cgroup_namespace=cgroups)
    if extensions.KEY in process:  # The container would otherwise see the paths of the node.
        linux.rename_process(extensions.TITLE)
    become.seal()
    for kind, descriptor in namespaces.items():
        if descriptor is not None:
            linux.enter_namespace(descriptor, kind)
            os.close(descriptor)
    become.seal()
    return fork(partial(_other_process, bundle, process, pipes, host))


def adopt(bundle: Bundle) -> Bundle:
    """Return the bundle without its OCI runtime, if `execute` applies the same restrictions.

    Starting runc takes several times as long as the rest of an exec. Raises OSError.
    """
    record = bundle.record
    if not (record.get("executor") and record.get("shares_host_kernel")):
        return bundle
    if bundle.has_custom_profile:
        return bundle
    # The runtime creates more cgroups than the node, such as the one that restricts devices.
    members = cgroup_membership.files_to_join(init_pid(bundle.folder))
    if members is None:
        return bundle
    cgroup = bundle.cgroup | {"members": members}
    return bundle._replace(record=record | {"executor": (), "cgroup": cgroup})


def _open_if_other(directory: str, kind: str) -> int | None:
    """Open a namespace of the container, unless this process is already in it."""
    if os.path.samefile(f"{directory}/{kind}", f"/proc/self/ns/{kind}"):
        return None
    return os.open(f"{directory}/{kind}", os.O_RDONLY)


def fork(
    child: Callable[[socket.socket], None], on_mounted: Callable[[int], None] = lambda _pid: None
) -> StartedProcess:
    """Run `child` in a new process, and wait until it has executed its program or failed."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    pid = linux.fork()
    if pid == 0:
        try:
            ours.close()
            os.setsid()
            child(theirs)
        except BaseException as failure:
            is_node_error = isinstance(failure, OSError) and failure.errno in _NODE_ERRNOS
            kind = _NODE_ERROR if is_node_error else _ERROR
            theirs.send(kind + str(failure).encode(errors="replace")[: _MESSAGE_BYTES_MAX - 1])
        finally:
            os._exit(1)
    theirs.close()
    try:
        return StartedProcess(pid, _follow(ours, partial(on_mounted, pid)))
    except BaseException as error:
        # The process exits after its report. A reaper must live until then, or leave a zombie.
        if not isinstance(error, ProgramError):
            os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        raise
    finally:
        ours.close()


def _follow(link: socket.socket, on_mounted: Callable[[], None]) -> int | None:
    """Handle the child's setup messages, and return its terminal's master descriptor, if any."""
    master = None
    while True:
        message, descriptors, _, _ = socket.recv_fds(link, _MESSAGE_BYTES_MAX, 1)
        if not message:
            return master
        if message == _MOUNTED:
            on_mounted()
            link.send(_MOUNTED)
        elif message == _TERMINAL:
            (master,) = descriptors
        elif message.startswith(_NODE_ERROR):
            raise OSError(message[1:].decode(errors="replace"))
        else:
            raise ProgramError(message[1:].decode(errors="replace"))


def _first_process(bundle: Bundle, pipes: Pipes, host: HostHandles, link: socket.socket) -> None:
    config, process = bundle.config, bundle.config["process"]
    if not bundle.is_isolated:
        filesystem.link_mounts(bundle.folder, config)
        _other_process(bundle, process, pipes, host, link)
        return
    if PAUSE in config["annotations"]:
        _pause(bundle, host, link)
    with paths.directory(config["root"]["path"]) as root:
        linux.set_hostname(config["hostname"])
        mapped_users.create_files_as(bundle.record["first_user"])
        trees = filesystem.detach_all(config)
        filesystem.attach_all(root, config, trees)
        # A directory that cannot be created is reported when the process changes to it.
        with contextlib.suppress(OSError), paths.resolve(root, process["cwd"], "directory"):
            pass
        _take_streams(root, bundle, process, pipes, link)
        if process["terminal"]:
            filesystem.bind_console(root, 0)
        mapped_users.create_files_as(0)
        sysctl.write(config["linux"]["sysctl"], f"{linux.path_of(root)}/proc")
        if config["hooks"]:
            link.send(_MOUNTED)
            link.recv(1)
        filesystem.protect(root, config)
        filesystem.pivot(root)
    if bundle.record.get("emulates_ids") and not host.tracer_filter:
        os.write(2, _NO_TRACER)
    hooks.run_in_container(bundle, partial(become.drop_privileges, bundle, process, host, None))
    become.program(bundle, process, host, link)


def _other_process(
    bundle: Bundle, process: Json, pipes: Pipes, host: HostHandles, link: socket.socket
) -> None:
    with paths.directory("/") as root:
        _take_streams(root, bundle, process, pipes, link)
    become.program(bundle, process, host, link)


def _take_streams(
    root: int, bundle: Bundle, process: Json, pipes: Pipes, link: socket.socket
) -> None:
    master = become.take_streams(root, bundle, process, pipes)
    if master >= 0:
        send_terminal(link, master)


def send_terminal(link: socket.socket, master: int) -> None:
    socket.send_fds(link, [_TERMINAL], [master])


def _pause(bundle: Bundle, host: HostHandles, link: socket.socket) -> NoReturn:
    """Act as the pause process: PID 1 of a pod's shared PID namespace.

    The process only reaps orphans, and has no privileges and an empty root file system.
    """
    linux.rename_process(bundle.config["process"]["args"][0])
    empty = linux.new_mount("tmpfs", linux.MS_RDONLY)
    with paths.directory(bundle.config["root"]["path"]) as root:
        linux.attach_mount(empty, root)
    filesystem.pivot(empty)
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    become.drop_privileges(bundle, bundle.config["process"], host, link)
    if bundle.record["isolation"] == "user":  # The node's user could not open its namespaces.
        linux.prctl(linux.PR_SET_DUMPABLE, 1)
    link.close()
    os.closerange(0, 3)
    while True:
        signal.pause()
