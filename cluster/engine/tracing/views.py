"""Finds the file that a call names, in a container that has real mounts."""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterable

from actors import process_files
from cluster.engine.system import file_owners
from cluster.engine.tracing.call_table import (
    AT_EMPTY_PATH,
    AT_FDCWD,
    AT_SYMLINK_FOLLOW,
    AT_SYMLINK_NOFOLLOW,
    FILE_TUPLES,
    FileArgument,
    Last,
)
from cluster.engine.tracing.threads import Call, Handler, Thread, error

LINKS_MAX = 40
DELETED = b" (deleted)"
EXCLUSIVE = os.O_CREAT | os.O_EXCL
_NULL_IS_DESCRIPTOR = ("utimensat", "futimesat")
_CHANGING_VIEWS = ("chroot", "pivot_root", "setns", "mount", "move_mount", "umount2")
_OWN_DESCRIPTORS = b"/proc/self/fd/"
_START = re.compile(rb"\d+/(?:root|cwd|fd/-?\d+)")
"""The link in the host's /proc with which a target's path begins, unless it is absolute."""
_FOLLOW, _KEEP = Last.FOLLOW, Last.KEEP  # Python 3.11 is slow to find the members of an enum.


class Target:
    """A resolved file. It is cached, so only `is_ordinary` may be changed."""

    __slots__ = ("follows", "inside", "is_ordinary", "is_translated", "path")

    def __init__(
        self,
        path: bytes,
        follows: bool = True,
        inside: bytes | None = None,
        is_translated: bool = False,
    ) -> None:
        self.path = path
        """The path with which the tracer reaches the file."""
        self.follows = follows
        self.inside = inside
        """The path in the container, without links, if the tracer has resolved the path."""
        self.is_translated = is_translated
        """Whether the kernel needs `path` instead of the call's own path."""
        self.is_ordinary = False
        """Whether the path is known not to lead to a pipe or a device."""

    @property
    def parent(self) -> Target:
        return Target(self.path.rstrip(b"/").rpartition(b"/")[0] + b"/")

    def record(self) -> file_owners.Ownership | None:
        return file_owners.read(self.path, follows=self.follows)

    def status(self) -> os.stat_result | None:
        try:
            return os.stat(self.path, follow_symlinks=self.follows)
        except OSError:
            return None


def descriptor_path(thread: Thread, descriptor: int) -> bytes:
    if descriptor == AT_FDCWD:
        return b"%d/cwd" % thread.id
    return b"%d/fd/%d" % (thread.id, descriptor)


class View:
    """The files of a container with a mount namespace, where the kernel resolves all paths."""

    translates = False

    def __init__(self, volumes: Iterable[str]) -> None:
        self._volumes = tuple(os.fsencode(each.rstrip("/") + "/") for each in volumes)
        self.threads: dict[int, Thread] = {}
        self.descriptors: list[int] = []
        """The descriptors that must stay open in the tracer."""
        self.is_ready = self.translates
        self.is_uniform = True
        """Whether a path leads the tracer to the same file as any of the container's processes."""
        self.is_self_confined = False
        """Whether a process has restricted its access to files with Landlock."""

    def handlers(self) -> dict[str, Handler]:
        """Return the handlers that notice when a process may get another root or other mounts."""
        return dict.fromkeys(_CHANGING_VIEWS, self._diverge)

    def _diverge(self, _call: Call) -> None:
        self.is_uniform = False

    def on_exec(self, thread: Thread) -> None:
        """Enter the container's root, so that no link leads the tracer to the host's files."""
        if not self.is_ready:
            os.chroot(b"%d/root" % thread.id)
            # A mount's destination may have links, such as /var/run.
            self._volumes = tuple(os.path.realpath(each) + b"/" for each in self._volumes)
            # Only with the host's PID namespace does /proc/self exist for the tracer too.
            self.is_uniform = not os.path.exists("/proc/self")
            self.is_ready = True

    def locate(
        self, call: Call, shape: FileArgument | None = None, last: Last | None = None
    ) -> Target:
        """Return the file of a call, and translate the call's path if necessary. Raises OSError."""
        descriptor_at, path_at, usual_last, flags_at = shape or FILE_TUPLES[call.name]
        arguments = call.arguments
        descriptor = AT_FDCWD if descriptor_at is None else call.integer(descriptor_at)
        flags = 0 if flags_at is None else arguments[flags_at]
        pointer = 0 if path_at is None else arguments[path_at]
        path = call.thread.read_string(pointer) if pointer else b""
        if path_at is None or not path:
            is_allowed = flags & AT_EMPTY_PATH or (not pointer and call.name in _NULL_IS_DESCRIPTOR)
            if path_at is None or is_allowed:
                return Target(descriptor_path(call.thread, descriptor))
            raise error(errno.ENOENT if pointer else errno.EFAULT)
        if flags & (AT_SYMLINK_NOFOLLOW | AT_SYMLINK_FOLLOW):
            last = _KEEP if flags & AT_SYMLINK_NOFOLLOW else _FOLLOW
        target = self.resolve(call.thread, descriptor, path, last or usual_last)
        if target.is_translated:
            call.replaced[path_at] = target.path
        return target

    def locate_for_open(self, call: Call, flags: int) -> Target:
        """Like `locate`, but for a call that opens its file with these flags."""
        keeps_link = flags & os.O_NOFOLLOW or flags & EXCLUSIVE == EXCLUSIVE
        target = self.locate(call, None, _KEEP if keeps_link else None)
        if flags & os.O_DIRECTORY:
            self.on_enter(target)
        return target

    def resolve(self, thread: Thread, directory: int, path: bytes, last: Last) -> Target:
        if not path.startswith(b"/"):
            path = descriptor_path(thread, directory) + b"/" + path
        elif path.startswith(_OWN_DESCRIPTORS) and path[len(_OWN_DESCRIPTORS) :].isdigit():
            path = descriptor_path(thread, int(path[len(_OWN_DESCRIPTORS) :]))
        elif not self.is_uniform:
            path = b"%d/root%s" % (thread.id, path)
        return Target(path, last is _FOLLOW)

    def has_usual_root(self, thread: Thread) -> bool:
        return os.path.samefile(b"%d/root" % thread.id, b"/")

    def resolve_links(self, thread: Thread, target: Target) -> Target:
        """Follow the links in a target's path as the thread would. Raises OSError.

        The kernel would follow them from the tracer's root, and with the tracer's /proc/self.
        """
        root = b"%d/root" % thread.id
        start = _START.match(target.path)
        current = start[0] if start else root
        waiting = components(target.path[start.end() if start else 0 :])
        if target.path.endswith(b"/"):
            waiting.insert(0, b".")
        links = 0
        while waiting:
            name = waiting.pop()
            text = _link_text(thread, current, name) if waiting or target.follows else None
            if text is None:
                if name != b".." or not os.path.samefile(current, root):
                    current += b"/" + name
                continue
            links += 1
            if links > LINKS_MAX:
                raise error(errno.ELOOP)
            current = root if text.startswith(b"/") else current
            waiting += components(text)
        is_start = _START.fullmatch(current) is not None  # That link must always be followed.
        return Target(current, target.follows or is_start)

    def is_in_volume(self, target: Target) -> bool:
        return (real_path(target) + b"/").startswith(self._volumes)

    def is_shared(self, inode: int) -> bool:
        """Whether a file may be a hard link to an image's layer."""
        return False

    def needs_no_correction(self, thread: Thread, directory: int, path: bytes) -> bool:
        """Whether the kernel is known to report the right status of a file to root."""
        return False

    def on_new_name(self, call: Call) -> None:
        """Observe that a call may give a name to a symbolic link or to an existing file."""

    def on_other_owner(self, target: Target, status: os.stat_result) -> None:
        """Observe that a file is about to get a record that differs from its status on disk."""

    def on_enter(self, directory: Target) -> None:
        """Observe that later paths may be relative to a directory."""

    def on_rearrange(self, call: Call) -> None:
        """Observe that a call may add a link or a pipe, or move one or a directory.

        A view that translates paths also observes their removal.
        """

    def on_open_for_reading(self, call: Call, target: Target) -> None:
        """Observe that later calls may name a file by a descriptor."""

    def check_writable(self, target: Target, status: os.stat_result) -> None:
        """Raise OSError if a file is in a read-only mount that the kernel does not know of."""

    def change(self, call: Call, target: Target, status: os.stat_result) -> Target:
        """Prepare a call's file for a change, and return the file to change. Raises OSError."""
        return target

    def check_entry(self, target: Target, source: Target | None = None) -> None:
        """Raise OSError if the mounts forbid changing a name, or giving it to the file `source`."""


def components(path: bytes) -> list[bytes]:
    """Split a path into a stack with the first component on top."""
    return [name for name in reversed(path.split(b"/")) if name]


def _link_text(thread: Thread, directory: bytes, name: bytes) -> bytes | None:
    """Return a link's text for a thread, or None for a file that the kernel resolves correctly."""
    if name in (b"self", b"thread-self") and _is_in_proc(directory):
        pid, thread_id = _own_ids(thread)
        return pid if name == b"self" else b"%s/task/%s" % (pid, thread_id)
    try:
        text = os.readlink(directory + b"/" + name)
    except OSError as failure:
        if failure.errno != errno.EINVAL:
            raise
        return None
    # The text of a link such as /proc/1/fd/1 only describes its file, unlike that of /proc/mounts.
    return None if _is_in_proc(directory) and not text.startswith(b"self/") else text


def _is_in_proc(directory: bytes) -> bool:
    return os.stat(directory).st_dev == os.stat("/proc").st_dev


def _own_ids(thread: Thread) -> tuple[bytes, bytes]:
    """Return the IDs of a thread's process and of the thread, in their own PID namespace."""
    fields = process_files.read_status(b"%d/status" % thread.id)
    return fields[b"NStgid"].split()[-1], fields[b"NSpid"].split()[-1]


def real_path(target: Target) -> bytes:
    """Return a file's absolute path for the tracer, without links. Raises OSError."""
    if target.inside is not None:
        return target.path
    descriptor = os.open(target.path, os.O_PATH | (0 if target.follows else os.O_NOFOLLOW))
    try:
        return os.readlink(b"self/fd/%d" % descriptor)
    except OSError:  # The path is too long.
        return b""
    finally:
        os.close(descriptor)
