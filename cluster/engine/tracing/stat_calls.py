"""Reports the recorded owners and modes of files. A file without a record belongs to the caller."""

from __future__ import annotations

import _thread
import ctypes
import os
import stat
import time
from functools import lru_cache
from typing import NamedTuple

from cluster.engine.system import file_owners
from cluster.engine.system.file_owners import Ownership
from cluster.engine.tracing.call_table import (
    AT_FDCWD,
    AT_SYMLINK_NOFOLLOW,
    FILE_TUPLES,
    FILES,
    NUMBERS,
    Last,
)
from cluster.engine.tracing.credentials import Credentials
from cluster.engine.tracing.ptrace import IS_X86
from cluster.engine.tracing.threads import Call, Handler
from cluster.engine.tracing.views import Target, View


class _Layout(NamedTuple):
    """The size of a call's result, and the offsets of its fields, in words of 32 bits."""

    size: int
    inode: int
    links: int
    mode: int
    uid: int
    gid: int
    modified: int
    changed: int


_STAT = _Layout(36, 2, 4, 6, 7, 8, 22, 26) if IS_X86 else _Layout(32, 2, 5, 4, 6, 7, 22, 26)
_STATX = _Layout(64, 8, 4, 7, 5, 6, 28, 24)
_STATX_MASK_AT, _STATX_CTIME = 0, 0x80
"""The kernel may omit the fields that a caller of statx has not asked for."""
_TIME_WORDS = 4
_TIMESTAMP_STEP_S = 2
"""A file that has changed more recently could change again without getting another ctime."""
_CORRECTED_MAX = 4096
_RESULTS = {
    # The layout of each call's result, and the index of the argument with its address.
    **{name: (_STAT, FILES[name].following) for name in ("stat", "lstat", "fstat", "newfstatat")},
    "statx": (_STATX, 4),
}
_THROUGH_PROC = (b"/dev/fd/", b"/dev/std", b"/proc/self/", b"/proc/thread-self/")
_KEEP = Last.KEEP
_NEWFSTATAT, _STATX_NUMBER = NUMBERS["newfstatat"], NUMBERS["statx"]
_syscall = ctypes.CDLL(None, use_errno=True).syscall


def visible(
    user: Credentials, record: Ownership | None, uid: int, gid: int, mode: int
) -> Ownership:
    """Return the ownership that a user sees, given a file's record and its real status."""
    return _visible(user.uids.effective, user.gids.effective, record, uid, gid, mode)


@lru_cache(maxsize=256)
def _visible(
    own_uid: int, own_gid: int, record: Ownership | None, uid: int, gid: int, mode: int
) -> Ownership:
    if record is None:
        if uid == os.geteuid():
            uid, gid = own_uid, own_gid if gid == os.getegid() else gid
        return Ownership(uid, gid, stat.S_IMODE(mode))
    is_directory = stat.S_ISDIR(mode)
    modes = {file_owners.real_mode(each, is_directory=is_directory) for each in (mode, record.mode)}
    # The modes differ if a process without a tracer has changed the file.
    return record if len(modes) == 1 else record._replace(mode=stat.S_IMODE(mode))


class _Buffer:
    """The memory for the kernel's result."""

    def __init__(self, layout: _Layout) -> None:
        self.array = ctypes.create_string_buffer(4 * layout.size)
        self.pointer = ctypes.byref(self.array)
        self.words = memoryview(self.array).cast("B").cast("I")


class _Buffers(_thread._local):
    """Each of the tracer's threads has its own buffers."""

    def __init__(self) -> None:
        self.stat = _Buffer(_STAT)
        self.statx = _Buffer(_STATX)


class StatCalls:
    """These handlers also serve notifications, so they neither replace nor follow a call."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._buffers = _Buffers()
        self._corrected: dict[bytes, bytes] = {}
        """The results for files with a record, by the kernel's result.

        The kernel's result identifies the record, because a new record changes the file's ctime.
        """

    def handlers(self) -> dict[str, Handler]:
        handler: Handler = self._translate if self._view.translates else self._correct_if_necessary
        return dict.fromkeys(_RESULTS, handler)

    def _translate(self, call: Call) -> int | None:
        target = self._view.locate(call)
        if self._execute(call, target):
            return 0
        # The kernel has the right error for a descriptor.
        return None if target.inside is None and not call.replaced else -ctypes.get_errno()

    def _correct_if_necessary(self, call: Call) -> int | None:
        view, thread, arguments = self._view, call.thread, call.arguments
        descriptor_at, path_at, last, flags_at = FILE_TUPLES[call.name]
        descriptor = AT_FDCWD if descriptor_at is None else call.integer(descriptor_at)
        pointer = 0 if path_at is None else arguments[path_at]
        path = thread.read_string(pointer) if pointer else b""
        user = thread.credentials
        is_root = not (user.uids.effective or user.gids.effective)
        if not path:
            return self._correct_open_file(call, is_root=is_root)
        if is_root and view.needs_no_correction(thread, descriptor, path):
            return None
        if flags_at is not None and arguments[flags_at] & AT_SYMLINK_NOFOLLOW:
            last = _KEEP
        target = view.resolve(thread, descriptor, path, last)
        # A path such as /dev/stdin leads through /proc/self, which the tracer cannot follow.
        is_direct = not path.startswith(_THROUGH_PROC)
        has_same_root = view.is_uniform or view.has_usual_root(thread)
        if is_direct and has_same_root and _is_shown_correctly(target, is_root=is_root):
            return None
        if view.is_uniform and self._execute(call, target):
            return 0
        try:
            target = view.resolve_links(thread, target)
        except OSError:  # The kernel reports the error.
            return None
        return 0 if self._execute(call, target) else None

    def _correct_open_file(self, call: Call, *, is_root: bool) -> int | None:
        target = self._view.locate(call)
        if _is_shown_correctly(target, is_root=is_root):
            return None
        return 0 if self._execute(call, target) else None

    def _execute(self, call: Call, target: Target) -> bool:
        """Execute the call in the tracer, and correct its result. Return True on success."""
        layout, address_at = _RESULTS[call.name]
        flags = 0 if target.follows else AT_SYMLINK_NOFOLLOW
        if layout is _STATX:
            flags |= call.integer(2) & ~AT_SYMLINK_NOFOLLOW
            mask = call.integer(3)
            buffer = self._buffers.statx
            failed = _syscall(_STATX_NUMBER, AT_FDCWD, target.path, flags, mask, buffer.pointer)
        else:
            buffer = self._buffers.stat
            failed = _syscall(_NEWFSTATAT, AT_FDCWD, target.path, buffer.pointer, flags)
        if failed:
            return False
        result = self._corrected.get(buffer.array.raw)
        if result is None:
            result = self._complete(call, target, layout, buffer.words)
        call.thread.write(call.arguments[address_at], result)
        return True

    def _complete(self, call: Call, target: Target, layout: _Layout, words: memoryview) -> bytes:
        """Apply a file's record to the kernel's result, and return the result for the thread."""
        original = words.tobytes()
        has_ctime = layout is not _STATX or words[_STATX_MASK_AT] & _STATX_CTIME
        is_settled = has_ctime and words[layout.changed] < time.time() - _TIMESTAMP_STEP_S
        record = target.record()
        _correct(words, layout, call.thread.credentials, record)
        if self._view.is_shared(words[layout.inode] | words[layout.inode + 1] << 32):
            # The links of other containers must not show, because gzip and tar would object.
            words[layout.links] = 1
            modified = words[layout.modified : layout.modified + _TIME_WORDS]
            words[layout.changed : layout.changed + _TIME_WORDS] = modified
        result = words.tobytes()
        if record is not None and is_settled:
            if len(self._corrected) >= _CORRECTED_MAX:
                self._corrected.clear()
            self._corrected[original] = result
        return result


def _is_shown_correctly(target: Target, *, is_root: bool) -> bool:
    record = target.record()
    return is_root if record is None else _is_as_on_disk(record)


@lru_cache(maxsize=256)
def _is_as_on_disk(record: Ownership) -> bool:
    """Whether the kernel reports this ownership by itself, in a namespace with a single ID."""
    return record == (0, 0, file_owners.real_mode(record.mode, is_directory=False))


def _correct(
    words: memoryview, layout: _Layout, user: Credentials, record: Ownership | None
) -> None:
    mode = words[layout.mode]
    own_uid, own_gid = user.uids.effective, user.gids.effective
    shown = _visible(own_uid, own_gid, record, words[layout.uid], words[layout.gid], mode)
    words[layout.uid], words[layout.gid], permissions = shown
    words[layout.mode] = stat.S_IFMT(mode) | permissions
