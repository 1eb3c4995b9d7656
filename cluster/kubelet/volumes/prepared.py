"""Prepares volumes for disk faults, by serving them to their pod through FUSE.

A volume is prepared if the directory `DATA/pods/UID/prepared/NAME` exists. These functions need no
kubelet. They block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import ctypes.util
import glob
import importlib.util
import os
import shutil
import subprocess

from cluster.kubelet.faults import helper_pool
from cluster.kubelet.faults.helpers import volume_control
from cluster.kubelet.runtimes import isolation
from cluster.kubelet.volumes import mounting
from cluster.machinery.meta import Object

_START_TIMEOUT_S = 60.0


def directory(data_dir: str, pod_uid: str, name: str) -> str:
    return os.path.join(data_dir, "pods", pod_uid, "prepared", name)


def mount_point(directory: str) -> str:
    return os.path.join(os.path.realpath(directory), volume_control.MOUNT)


def directories(data_dir: str, pod_uid: str = "*") -> list[str]:
    return glob.glob(directory(glob.escape(data_dir), pod_uid, "*"))


def missing_requirement() -> str:
    """Return what this host lacks to serve a volume through FUSE, with the remedy, or ""."""
    if importlib.util.find_spec("mfusepy") is None:
        remedy = "run `raykube install-extras io-faults` wherever you have installed raykube"
        return f"the Python package mfusepy: {remedy}"
    if not ctypes.util.find_library("fuse3"):
        return "libfuse 3: install it (Debian: libfuse3-3)"
    if isolation.kernel_version() < (5, 12):
        return "Linux 5.12 or later: upgrade the kernel"
    try:
        os.close(os.open("/dev/fuse", os.O_RDWR))
    except OSError as error:
        return f"/dev/fuse ({error.strerror}): load the module fuse and allow access to it"
    return ""


def check(pod: Object, source: str) -> None:
    """Raise OSError unless a pod's volume at `source` can be prepared."""
    if not mounting.can_mount():
        missing = "root or user namespaces: see `raykube doctor`"
    elif pod["spec"].get("hostUsers") is False:
        missing = "a pod without `hostUsers: false`"
    elif not os.path.isdir(source):
        missing = "a directory, not a file or a block device"
    elif not (missing := missing_requirement()):
        return
    raise OSError(f"preparing a volume for disk faults needs {missing}")


def is_served(directory: str) -> bool:
    try:
        volume_control.connect(directory).close()
    except (FileNotFoundError, ConnectionError):
        return False
    return True


def serve(source: str, directory: str) -> None:
    """Start the volume's server, unless the server is running."""
    if is_served(directory) and mounting.is_mounted(mount_point(directory)):
        return
    _stop(directory)
    os.makedirs(mount_point(directory), exist_ok=True)
    try:
        subprocess.run(
            helper_pool.command("volume_server", source, directory),
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
            start_new_session=True, timeout=_START_TIMEOUT_S, check=True,
        )  # fmt: skip
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        cause = os.fsdecode(error.stderr or b"timeout").strip().rpartition("\n")[2]
        raise OSError(f"failed to start the volume's file server: {cause}") from None


def discard_unsynced(data_dir: str, pod_uid: str = "*", *, torn: bool) -> int:
    """Discard the unsynced writes of stopped containers, and return their size in bytes."""
    request = {"discard": True, "torn": torn}
    mounted = (d for d in directories(data_dir, pod_uid) if mounting.is_mounted(mount_point(d)))
    return sum(volume_control.request(each, request) for each in mounted)


def stop_all(data_dir: str, pod_uid: str = "*") -> None:
    for each in directories(data_dir, pod_uid):
        _stop(each)


def remove(directory: str) -> None:
    """Undo the preparation of a volume that no container uses yet."""
    _stop(directory)
    with contextlib.suppress(FileNotFoundError):
        os.rmdir(mount_point(directory))  # This fails if the volume's files are still there.
        shutil.rmtree(directory)


def _stop(directory: str) -> None:
    with contextlib.suppress(FileNotFoundError, ConnectionError):
        volume_control.request(directory, {"stop": True})
    mounting.unmount(mount_point(directory))
