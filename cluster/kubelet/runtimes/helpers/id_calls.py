"""Selects the system calls that `id_emulation` intercepts, and computes their results."""

from __future__ import annotations

import errno
from collections.abc import Sequence
from functools import cache

from cluster.kubelet.runtimes.helpers import credentials, linux, ptrace, seccomp
from cluster.kubelet.runtimes.helpers.credentials import UNCHANGED, Credentials
from cluster.kubelet.runtimes.helpers.seccomp import ALLOW, JUMP_EQUAL, LOAD, RETURN, TRACE

_NUMBERS = {
    # On x86_64 and on aarch64.
    "getuid": (102, 174), "geteuid": (107, 175), "getresuid": (118, 148),
    "getgid": (104, 176), "getegid": (108, 177), "getresgid": (120, 150),
    "setuid": (105, 146), "setreuid": (113, 145), "setresuid": (117, 147),
    "setgid": (106, 144), "setregid": (114, 143), "setresgid": (119, 149),
    "getgroups": (115, 158), "setgroups": (116, 159), "prctl": (157, 167),
    "chown": (92, -1), "lchown": (94, -1), "fchown": (93, 55), "fchownat": (260, 54),
    "stat": (4, -1), "lstat": (6, -1), "fstatat": (262, 79), "statx": (332, 291),
}  # fmt: skip
STAT_BUFFERS = {"stat": 1, "lstat": 1, "fstatat": 2, "statx": 4}
"""The argument that points to each call's result."""
_STAT_OWNER_AT, _STATX_OWNER_AT = (28, 24), 20
_AT_EMPTY_PATH = 0x1000
_CONDITIONS = {
    # The argument, the test, its operand, and the actions if the test succeeds and if it fails.
    # Servers call fstat for every file that they send, so fstat and its equivalents are not traced.
    "fstatat": (3, seccomp.JUMP_SET, _AT_EMPTY_PATH, ALLOW, TRACE),
    "statx": (2, seccomp.JUMP_SET, _AT_EMPTY_PATH, ALLOW, TRACE),
    "prctl": (0, JUMP_EQUAL, linux.PR_SET_KEEPCAPS, TRACE, ALLOW),
}
_ARGUMENT_COUNTS = {"set": 1, "setre": 2, "setres": 3}
_GROUPS_MAX = 65_536


@cache
def names() -> dict[int, str]:
    """Return the intercepted system calls by their number on this host."""
    _, column = seccomp.native_architecture()
    return {numbers[column]: name for name, numbers in _NUMBERS.items() if numbers[column] >= 0}


def build_filter() -> bytes:
    program = [
        (LOAD, 0, 0, seccomp.ARCHITECTURE_AT),
        (JUMP_EQUAL, 1, 0, seccomp.native_architecture()[0]),
        (RETURN, 0, 0, ALLOW),
        (LOAD, 0, 0, seccomp.NUMBER_AT),
    ]
    for number, name in names().items():
        steps = [(RETURN, 0, 0, TRACE)]
        if name in _CONDITIONS:
            argument, test, operand, *actions = _CONDITIONS[name]
            steps = [(LOAD, 0, 0, seccomp.FIRST_ARGUMENT_AT + 8 * argument), (test, 0, 1, operand)]
            steps += [(RETURN, 0, 0, action) for action in actions]
        program += [(JUMP_EQUAL, 0, len(steps), number), *steps]
    return seccomp.packed([*program, (RETURN, 0, 0, ALLOW)])


class TracedThread:
    def __init__(self, thread_id: int, initial: Credentials) -> None:
        self._id, self.credentials = thread_id, initial
        self.call = ""
        """The intercepted system call that the thread is in."""
        self.arguments: Sequence[int] = ()

    def emulate(self, result: int) -> int:
        """Return the result that replaces the kernel's. Raises OSError for an invalid pointer."""
        if self.call in STAT_BUFFERS:
            if result == 0:
                self._replace_owner()
        elif "chown" in self.call:
            # The kernel reports an unmapped ID only after it has found a writable file.
            return 0 if result == -errno.EINVAL else result
        elif self.call == "prctl":
            keeps = self.credentials.is_privileged and bool(self.arguments[1])
            self.credentials = self.credentials._replace(keeps_capabilities=keeps)
        elif self.call.endswith("groups"):
            handler = self._get_groups if self.call == "getgroups" else self._set_groups
            return handler(self.arguments[0] & UNCHANGED, self.arguments[1])
        else:
            return self._get_ids() if self.call.startswith("get") else self._set_ids()
        return result

    def _replace_owner(self) -> None:
        """Report the files of the only mapped user as the caller's own."""
        _, column = seccomp.native_architecture()
        offset = _STATX_OWNER_AT if self.call == "statx" else _STAT_OWNER_AT[column]
        address = self.arguments[STAT_BUFFERS[self.call]] + offset
        uid, gid = ptrace.read_ids(self._id, address, 2)
        own = self.credentials
        ptrace.write_ids(self._id, address, uid or own.uids.effective, gid or own.gids.effective)

    def _get_groups(self, count: int, address: int) -> int:
        groups = self.credentials.groups
        if 0 < count < len(groups):
            return -errno.EINVAL
        ptrace.write_ids(self._id, address, *groups[:count])
        return len(groups)

    def _set_groups(self, count: int, address: int) -> int:
        if not self.credentials.is_privileged:
            return -errno.EPERM
        if count > _GROUPS_MAX:
            return -errno.EINVAL
        groups = ptrace.read_ids(self._id, address, count)
        self.credentials = self.credentials._replace(groups=groups)
        return 0

    def _get_ids(self) -> int:
        ids = self.credentials.uids if self.call.endswith("uid") else self.credentials.gids
        if not self.call.startswith("getres"):
            return ids.effective if self.call.startswith("gete") else ids.real
        for address, number in zip(self.arguments, ids, strict=False):
            ptrace.write_ids(self._id, address, number)
        return 0

    def _set_ids(self) -> int:
        old, is_user = self.credentials, self.call.endswith("uid")
        numbers = [each & UNCHANGED for each in self.arguments[: _ARGUMENT_COUNTS[self.call[:-3]]]]
        ids = credentials.change(
            old.uids if is_user else old.gids, numbers, is_privileged=old.is_privileged
        )
        if ids is None:
            return -errno.EPERM
        self.credentials = old._replace(uids=ids) if is_user else old._replace(gids=ids)
        return 0
