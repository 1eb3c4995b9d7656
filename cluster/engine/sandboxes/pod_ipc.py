"""The IPC namespace and the /dev/shm that a pod's containers share.

Both are mounts in `DATA/pods/UID`, so they outlive containers and kubelets.
"""

from __future__ import annotations

import os
from functools import partial

from cluster.engine.interface.containers import PodSandbox
from cluster.engine.sandboxes import namespaces
from cluster.engine.system import linux

SHM_OPTIONS = ("mode=1777", "size=65536k")

_HOST_SHM = "/dev/shm"


async def make(data_dir: str, sandbox: PodSandbox, member_pid: int | None) -> None:
    """Create the pod's IPC namespace and /dev/shm if they do not exist yet. Raises OSError.

    If `member_pid` names a running container of the pod, that container's IPC namespace is used.
    """
    if not sandbox.host_ipc and not namespace(data_dir, sandbox):
        await namespaces.apart(partial(_make, _folder(data_dir, sandbox.uid), member_pid))


def _make(folder: str, member_pid: int | None) -> None:
    shm = os.path.join(folder, "shm")
    os.makedirs(shm, exist_ok=True)
    if not os.path.ismount(shm):
        flags = linux.MS_NOSUID | linux.MS_NOEXEC | linux.MS_NODEV
        linux.mount("tmpfs", shm, "tmpfs", flags, ",".join(SHM_OPTIONS))
    if member_pid is None:
        linux.unshare(linux.CLONE_NEWIPC)
    namespaces.hold(os.path.join(folder, "ipc"), f"/proc/{member_pid or 'thread-self'}/ns/ipc")


def namespace(data_dir: str, sandbox: PodSandbox) -> str:
    """Return the path of the pod's IPC namespace, or "" if it has none."""
    path = os.path.join(_folder(data_dir, sandbox.uid), "ipc")
    return path if namespaces.is_held(path) else ""


def shared_memory(data_dir: str, sandbox: PodSandbox) -> str:
    """Return the source of the containers' /dev/shm, or "" if each container has its own."""
    if sandbox.host_ipc:
        return _HOST_SHM if os.path.isdir(_HOST_SHM) else ""
    path = os.path.join(_folder(data_dir, sandbox.uid), "shm")
    return path if os.path.ismount(path) else ""


def remove(data_dir: str, uid: str) -> None:
    """Release a pod's IPC namespace and its /dev/shm. Raises OSError."""
    namespaces.release(os.path.join(_folder(data_dir, uid), "ipc"))
    shm = os.path.join(_folder(data_dir, uid), "shm")
    while os.path.ismount(shm):
        linux.unmount(shm, linux.MNT_DETACH)


def _folder(data_dir: str, uid: str) -> str:
    return os.path.join(data_dir, "pods", uid)
