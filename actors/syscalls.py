"""Wrappers for Linux system calls that some Python builds omit.

Python from conda, which Ray's container images use, is compiled against kernel headers that predate
these calls. Each function raises OSError like its counterpart in `os` or `signal`. This module uses
only the standard library.
"""

from __future__ import annotations

import ctypes
import os

_PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 424, 434  # The numbers are the same on every architecture.
_MFD_CLOEXEC = 1
_libc = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    return _checked(_libc.syscall(*map(ctypes.c_long, (_PIDFD_OPEN, pid, 0))))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    _checked(_libc.syscall(*map(ctypes.c_long, (_PIDFD_SEND_SIGNAL, pidfd, number, 0, 0))))


def memfd_create(name: str) -> int:
    return _checked(_libc.memfd_create(name.encode(), _MFD_CLOEXEC))


def syncfs(descriptor: int) -> None:
    _checked(_libc.syncfs(descriptor))


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
