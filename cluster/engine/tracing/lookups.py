"""Asks the kernel with one call whether a path has links or mounts. This needs Linux 5.6."""

from __future__ import annotations

import ctypes
import os
import struct

from cluster.engine.tracing.call_table import AT_FDCWD, NUMBERS

_RESOLVE_NO_XDEV, _RESOLVE_NO_SYMLINKS = 1, 4
_HOW = struct.Struct("3Q")
NO_LINKS_OR_MOUNTS = _HOW.pack(os.O_PATH, 0, _RESOLVE_NO_SYMLINKS | _RESOLVE_NO_XDEV)
NO_LINKS = _HOW.pack(os.O_PATH, 0, _RESOLVE_NO_SYMLINKS)
NO_LINKS_BEFORE_LAST = _HOW.pack(os.O_PATH | os.O_NOFOLLOW, 0, _RESOLVE_NO_SYMLINKS)
_HOW_BYTES = ctypes.c_size_t(_HOW.size)
_OPENAT2 = NUMBERS["openat2"]
_syscall = ctypes.CDLL(None, use_errno=True).syscall


def check(path: bytes, restriction: bytes) -> int:
    """Look a path up under a restriction. Return the error number, or 0."""
    descriptor = _syscall(_OPENAT2, AT_FDCWD, path, restriction, _HOW_BYTES)
    if descriptor < 0:
        return ctypes.get_errno()
    os.close(descriptor)
    return 0
