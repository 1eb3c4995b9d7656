"""Builds seccomp filters with libseccomp, which knows the call numbers of all architectures."""

from __future__ import annotations

import ctypes
import errno
import os
from collections.abc import Sequence
from functools import cache
from typing import Any

from actors import syscalls

Comparison = tuple[int, int, int, int]
"""(argument index, operator from `OPERATORS`, first value, second value)"""

OPERATORS = {
    "SCMP_CMP_NE": 1,
    "SCMP_CMP_LT": 2,
    "SCMP_CMP_LE": 3,
    "SCMP_CMP_EQ": 4,
    "SCMP_CMP_GE": 5,
    "SCMP_CMP_GT": 6,
    "SCMP_CMP_MASKED_EQ": 7,
}
_UNKNOWN = -1


class _Compare(ctypes.Structure):
    _fields_ = (
        ("argument", ctypes.c_uint),
        ("operator", ctypes.c_int),
        ("first", ctypes.c_uint64),
        ("second", ctypes.c_uint64),
    )


@cache
def _library() -> Any:
    """Load libseccomp. Raises OSError if it is not installed."""
    try:
        found = ctypes.CDLL("libseccomp.so.2", use_errno=True)
    except OSError as error:
        text = f"libseccomp is not on the node (apt-get install libseccomp2): {error}"
        raise OSError(text) from None
    found.seccomp_init.restype = ctypes.c_void_p
    return found


def number_of(call: str) -> int | None:
    """Return the number of a system call, or None if the name is unknown.

    The number is negative if the call exists only on other architectures.
    """
    found: int = _library().seccomp_syscall_resolve_name(call.encode())
    return None if found == _UNKNOWN else found


class Filter:
    """A seccomp filter builder. `default` is the action for system calls that match no rule."""

    def __init__(self, default: int) -> None:
        self._library = _library()
        self._filter = ctypes.c_void_p(self._library.seccomp_init(ctypes.c_uint32(default)))
        if not self._filter:
            raise ValueError("the default action is none")

    def __enter__(self) -> Filter:
        return self

    def __exit__(self, *_: object) -> None:
        self._library.seccomp_release(self._filter)

    def add_architecture(self, name: str) -> None:
        """Add an architecture besides the native one. Raises ValueError."""
        token = ctypes.c_uint32(self._library.seccomp_arch_resolve_name(name.encode()))
        if not token.value:
            raise ValueError(f"string {name} is not a valid arch for seccomp")
        code = self._library.seccomp_arch_add(self._filter, token)
        if code != -errno.EEXIST:
            _check(code, f"architecture {name}")

    def add_rule(self, action: int, call: int, comparisons: Sequence[Comparison]) -> None:
        array = (_Compare * len(comparisons))(*(_Compare(*each) for each in comparisons))
        count = ctypes.c_uint(len(comparisons))
        code = self._library.seccomp_rule_add_array(
            self._filter, ctypes.c_uint32(action), ctypes.c_int(call), count, array
        )
        _check(code, f"rule for call {call}")

    def program(self) -> bytes:
        """Export the BPF program for the kernel."""
        descriptor = syscalls.memfd_create("seccomp")
        try:
            _check(self._library.seccomp_export_bpf(self._filter, descriptor), "export")
            return os.pread(descriptor, os.fstat(descriptor).st_size, 0)
        finally:
            os.close(descriptor)


def _check(code: int, what: str) -> None:
    if code < 0:
        raise OSError(-code, f"seccomp {what}: {os.strerror(-code)}")
