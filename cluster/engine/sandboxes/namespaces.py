"""Persistent network namespaces, each held by a bind mount on a file.

Only short-lived threads change their namespace, so that no kubelet thread can be left in a pod's
network.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from cluster.engine.system import linux

OWN = "/proc/thread-self/ns/net"
Result = TypeVar("Result")


async def apart(work: Callable[[], Result]) -> Result:
    """Run a function in a new thread that is never reused."""
    thread = ThreadPoolExecutor(1, thread_name_prefix="namespace")
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, work)
    finally:
        thread.shutdown(wait=False)


def hold(path: str, namespace: str = OWN) -> None:
    """Keep a namespace alive by bind-mounting it at `path`, until `release` is called."""
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600))
    linux.mount(namespace, path, flags=linux.MS_BIND)


def is_held(path: str) -> bool:
    """Whether a namespace is mounted at `path`. After a reboot, the path is an empty file."""
    try:
        return os.stat(path).st_dev != os.stat(os.path.dirname(path)).st_dev
    except FileNotFoundError:
        return False


def release(path: str) -> None:
    """Unmount a namespace. It is destroyed with its links when its last process exits."""
    if is_held(path):
        linux.unmount(path, linux.MNT_DETACH)
    if os.path.exists(path):
        os.unlink(path)
