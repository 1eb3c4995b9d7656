"""Opens files for reading on behalf of a thread, which saves the two stops of a replaced path."""

from __future__ import annotations

import fcntl
import os
import stat
from enum import Enum, auto

from cluster.engine.tracing.call_table import OPEN_FLAGS_AT
from cluster.engine.tracing.threads import Call
from cluster.engine.tracing.views import View

_ORDINARY = (stat.S_IFREG, stat.S_IFDIR)


class Opener(Enum):
    """Who executes a call that the tracer does not."""

    KERNEL = auto()
    """The call needs no change, and its file is not a pipe or a device."""
    PTRACE = auto()
    """The thread must open the file itself, as it may block or get a controlling terminal."""


def open_for(view: View, call: Call) -> int | Opener:
    """Return a descriptor of the tracer for a call's file, or who opens it. Raises OSError."""
    if view.is_self_confined:  # The tracer would bypass the container's own rules.
        return Opener.PTRACE
    flags_at = OPEN_FLAGS_AT[call.name]
    flags = call.arguments[flags_at]
    target = view.locate_for_open(call, flags)
    view.on_open_for_reading(call, target)
    if not target.is_ordinary:
        try:
            mode = os.stat(target.path, follow_symlinks=target.follows).st_mode
        except OSError:
            if call.replaced:
                raise
            return Opener.KERNEL
        if stat.S_IFMT(mode) not in _ORDINARY:
            return Opener.PTRACE
        target.is_ordinary = True
    if not call.replaced:
        return Opener.KERNEL
    flags = int(call.replaced.get(flags_at, flags)) & 0x7FFFFFFF & ~os.O_ASYNC
    try:
        # A lease must not block the tracer, and neither must a pipe that has replaced the file.
        descriptor = os.open(target.path, flags | os.O_NONBLOCK | os.O_NOCTTY)
    except BlockingIOError:
        return Opener.PTRACE
    try:
        fcntl.fcntl(descriptor, fcntl.F_SETFL, flags)
    except OSError:
        os.close(descriptor)
        return Opener.PTRACE
    return descriptor
