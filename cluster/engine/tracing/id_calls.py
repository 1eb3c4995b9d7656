"""Emulates the calls about the user and group IDs of processes.

A socket's peer may have another tracer, such as that of `kubectl exec`. Tracers therefore publish a
process's effective IDs in its RLIMIT_LOCKS, which children inherit and which Linux does not use.
"""

from __future__ import annotations

import contextlib
import errno
import os
import resource
import stat
import struct

from cluster.engine.system import file_owners
from cluster.engine.tracing import credentials
from cluster.engine.tracing.credentials import UNCHANGED, Credentials
from cluster.engine.tracing.threads import Call, Handler, Thread, error

_ARGUMENT_COUNTS = {"set": 1, "setre": 2, "setres": 3}
_GROUPS_MAX = 65_536
_RLIMIT_LOCKS, _PUBLISHED, _ID_BITS = 10, 1 << 62, 31
_PEER = struct.Struct("iII")


def after_exec(thread: Thread, *, may_gain_ids: bool) -> None:
    """Apply the set-ID bits of the program that a thread has executed."""
    uid, gid = thread.credentials.uids.effective, thread.credentials.gids.effective
    owner = file_owners.read(thread.process.program or b"%d/exe" % thread.id)
    if owner is not None and may_gain_ids:
        uid = owner.uid if owner.mode & stat.S_ISUID else uid
        gid = owner.gid if owner.mode & stat.S_ISGID else gid
    _assign(thread, thread.credentials.after_exec(uid, gid))


def _assign(thread: Thread, new: Credentials) -> None:
    thread.credentials = new
    published = _PUBLISHED | new.uids.effective << _ID_BITS | new.gids.effective
    with contextlib.suppress(OSError, ValueError):
        resource.prlimit(thread.id, _RLIMIT_LOCKS, (published, resource.RLIM_INFINITY))


def _published_ids(pid: int) -> tuple[int, int] | None:
    """Return the IDs of a process. The tracer sees the container's own /proc at this path."""
    with (
        contextlib.suppress(OSError, ValueError, IndexError),
        open(f"/proc/{pid}/limits", "rb") as file,
    ):
        limit = int(file.read(4096).partition(b"Max file locks")[2].split()[0])
        if limit & _PUBLISHED:
            return divmod(limit ^ _PUBLISHED, 1 << _ID_BITS)
    return None


def _get_peer(call: Call) -> None:
    thread, (_, _, _, address, size_address, _) = call.thread, call.arguments

    def correct(_result: int) -> None:
        pid, uid, _ = _PEER.unpack(thread.read(address, _PEER.size))
        if thread.read(size_address, 1)[0] == _PEER.size and uid == os.geteuid():
            own = thread.credentials.uids.effective, thread.credentials.gids.effective
            thread.write(address, _PEER.pack(pid, *(_published_ids(pid) or own)))

    call.on_success = correct


def _keep_capabilities(call: Call) -> None:
    old = call.thread.credentials
    keeps = old.is_privileged and bool(call.arguments[1])
    call.thread.credentials = old._replace(keeps_capabilities=keeps)


def _get_groups(call: Call) -> int:
    groups, count = call.thread.credentials.groups, call.integer(0)
    if count:
        if count < len(groups):
            raise error(errno.EINVAL)
        call.thread.write(call.arguments[1], struct.pack(f"{len(groups)}I", *groups))
    return len(groups)


def _set_groups(call: Call) -> int:
    thread, count = call.thread, call.integer(0)
    if not thread.credentials.is_privileged:
        raise error(errno.EPERM)
    if not 0 <= count <= _GROUPS_MAX:
        raise error(errno.EINVAL)
    groups = struct.unpack(f"{count}I", thread.read(call.arguments[1], 4 * count))
    thread.credentials = thread.credentials._replace(groups=tuple(sorted(groups)))
    return 0


def _get_ids(call: Call) -> int:
    own = call.thread.credentials
    ids = own.uids if call.name.endswith("uid") else own.gids
    if not call.name.startswith("getres"):
        return ids.real if call.name in ("getuid", "getgid") else ids.effective
    for address, number in zip(call.arguments, ids, strict=False):
        call.thread.write(address, struct.pack("I", number))
    return 0


def _set_ids(call: Call) -> int:
    old, is_user = call.thread.credentials, call.name.endswith("uid")
    numbers = [each & UNCHANGED for each in call.arguments[: _ARGUMENT_COUNTS[call.name[:-3]]]]
    ids = credentials.change(
        old.uids if is_user else old.gids, numbers, is_privileged=old.is_privileged
    )
    if ids is None:
        raise error(errno.EPERM)
    _assign(call.thread, old._replace(uids=ids) if is_user else old._replace(gids=ids))
    return 0


HANDLERS: dict[str, Handler] = {
    # The file system IDs stay equal to the effective IDs, which setfsuid and setfsgid return.
    **{
        f"{verb}{kind}": _get_ids
        for verb in ("get", "gete", "getres", "setfs")
        for kind in ("uid", "gid")
    },
    **{f"{verb}{kind}": _set_ids for verb in _ARGUMENT_COUNTS for kind in ("uid", "gid")},
    "getgroups": _get_groups,
    "setgroups": _set_groups,
    "prctl": _keep_capabilities,
    "getsockopt": _get_peer,
}
