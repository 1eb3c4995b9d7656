"""Responds to the system calls for which proot would report the host's identity.

The handlers run in the address translator, because a process can have only one seccomp listener.
proot's own option for the host name is not used, because it also disables the vDSO.
"""

from __future__ import annotations

import errno
import os
import struct
from functools import partial

from cluster.engine.executors.bundle import Bundle
from cluster.engine.system import seccomp
from cluster.translation.notifications import Call, Handler

_UNAME, _GETGROUPS = (63, 160), (115, 158)
_GETRESID = {"uid": (118, 148), "gid": (120, 150)}


def handlers(bundle: Bundle) -> dict[int, Handler]:
    """Return the handlers for a container by system call number."""
    if "proot" not in bundle.record:
        return {}
    _, column = seccomp.native_architecture()
    user = bundle.config["process"]["user"]
    # Root may drop its groups unnoticed, so none are reported for a container that starts as root.
    groups = user["additionalGids"] if user["uid"] else []
    by_number: dict[int, Handler] = {
        _UNAME[column]: partial(_uname, bundle.config["hostname"]),
        _GETGROUPS[column]: partial(_getgroups, groups),
    }
    for kind, on_host in (("uid", os.getuid()), ("gid", os.getgid())):
        if bundle.record["proot"]["is_old"] and on_host >> 16 != user[kind] >> 16:
            by_number[_GETRESID[kind][column]] = partial(_getresid, user[kind])
    return by_number


def _uname(hostname: str, call: Call) -> int:
    system, _, *rest = os.uname()
    fields = (system, hostname, *rest, "(none)")
    call.write(call.arguments[0], b"".join(struct.pack("64sx", each.encode()) for each in fields))
    return 0


def _getgroups(groups: list[int], call: Call) -> int:
    if 0 < call.integer(0) < len(groups):
        raise OSError(errno.EINVAL, "the buffer is too small")
    if call.integer(0):
        call.write(call.arguments[1], struct.pack(f"{len(groups)}I", *groups))
    return len(groups)


def _getresid(initial: int, call: Call) -> int:
    """Write the container's initial ID. proot 5.1 then corrects only the lower 16 bits."""
    for pointer in call.arguments[:3]:
        call.write(pointer, struct.pack("I", initial))
    return 0
