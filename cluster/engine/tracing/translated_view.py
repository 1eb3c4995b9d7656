"""Finds the file that a call names, in a container whose root and mounts are emulated."""

from __future__ import annotations

import errno
import os
import re
import stat
from collections.abc import Callable

from cluster.engine.tracing import lookups
from cluster.engine.tracing.call_table import AT_FDCWD, FILES, Last
from cluster.engine.tracing.mount_table import MountTable
from cluster.engine.tracing.path_cache import KnownPaths, PathCache
from cluster.engine.tracing.shared_files import SharedFiles
from cluster.engine.tracing.threads import PATH_BYTES_MAX, Call, Thread, error
from cluster.engine.tracing.views import (
    DELETED,
    LINKS_MAX,
    Target,
    View,
    components,
    descriptor_path,
    real_path,
)

_IRREGULAR = re.compile(rb"/(?:/|\.\.?(?:/|\Z)|\Z|(?<=\A/)proc/)")
"""Finds a component that is empty, `.` or `..`, or a path in /proc."""
_PROCESS_LINK = re.compile(rb"/proc/(\d+)(?:/task/\d+)?/(exe|cwd|root|(?:fd|ns|map_files)/[^/]+)")
_SOCKET_LIST = re.compile(rb"/proc/\d+/net/(?:tcp|udp)6?")
_DESCRIPTOR = re.compile(rb"(\d+)/fd/(\d+)")
_READ_ONLY_MARK = os.O_DSYNC
"""Marks a descriptor that was opened through the read-only one of two mounts of a volume.

The flag has no effect on reads, and the kernel keeps it through dup, fork and exec.
"""
_PATH_FLAGS = os.O_CLOEXEC | os.O_DIRECTORY | os.O_NOFOLLOW
"""The only flags that have an effect together with O_PATH."""
_FOLLOW, _KEEP = Last.FOLLOW, Last.KEEP


class TranslatedView(View):
    translates = True

    def __init__(
        self,
        mounts: MountTable,
        shared: SharedFiles,
        cache: PathCache[Target],
        init_pid: int,
        socket_list: Callable[[bytes], bytes],
    ) -> None:
        """`socket_list` returns the file that replaces one such as /proc/net/tcp."""
        super().__init__(())
        self.mounts, self._shared = mounts, shared
        self._cache = cache
        self.descriptors = cache.descriptors
        self._root_on_host = mounts.root + b"/"
        self._init_pid, self._socket_list = init_pid, socket_list

    def on_exec(self, thread: Thread) -> None:
        self._init_pid = self._init_pid or thread.id

    def resolve(self, thread: Thread, directory: int, path: bytes, last: Last) -> Target:
        known = self._cache.current()
        root = thread.process.root
        base = None
        if path[:1] == b"/":
            base = b""
        elif directory == AT_FDCWD:
            base = known.working_directories.get(thread)
        # Most paths are known, and then the directory need not be looked up.
        if (target := known.paths.get((root, base, path, last))) is not None:
            return target
        return self._resolve_new(thread, directory, path, last, known)

    def _resolve_new(
        self, thread: Thread, directory: int, path: bytes, last: Last, known: KnownPaths[Target]
    ) -> Target:
        base, start = b"", thread.process.root
        is_cached = True
        if not path.startswith(b"/"):
            working_directories = known.working_directories  # A change replaces this dict.
            link = descriptor_path(thread, directory)
            base = _directory_on_host(link)
            inside = self.mounts.from_host(base)
            is_too_long = len(base) + 1 + len(path) >= PATH_BYTES_MAX
            if inside is None or base.endswith(DELETED) or is_too_long:
                return super().resolve(thread, directory, path, last)
            start = self._opened_path(link, base) or inside
            # A volume's directory can be renamed from outside, and can have several paths inside.
            is_cached = base == self.mounts.root + start
            if is_cached and directory == AT_FDCWD:
                working_directories[thread] = base
        key = thread.process.root, base, path, last
        if is_cached and (target := known.paths.get(key)) is not None:
            return target
        follows = last is _FOLLOW or (last is _KEEP and path.endswith(b"/"))
        visited: list[bytes] = []
        target = self._resolve_from(thread, start, base, path, follows, visited)
        if is_cached and all(each.startswith(self._root_on_host) for each in visited):
            known.paths[key] = target
        return target

    def _resolve_from(
        self,
        thread: Thread,
        start: bytes,
        base: bytes,
        path: bytes,
        follows: bool,
        visited: list[bytes],
    ) -> Target:
        """Resolve a path from the container's directory `start`, which is `base` on the host.

        The host's paths on which the result depends are added to `visited`.
        """
        unchanged = path
        if not path.startswith(b"/"):
            unchanged, path = base + b"/" + path, b"/" + path
        elif path.startswith(self._root_on_host):  # /proc/self/maps shows such paths.
            start, path = b"", path.removeprefix(self.mounts.root)
        inside = start + path
        on_host = self.mounts.to_host(inside)
        visited.append(on_host)
        if _IRREGULAR.search(inside) or not _has_no_links(on_host, follows):
            inside = self._walk(thread, start, path, follows, visited)
            on_host = self.mounts.to_host(inside) + _suffix(path) or b"/"
            if _SOCKET_LIST.fullmatch(on_host):
                on_host = self._socket_list(on_host)
            elif follows and _PROCESS_LINK.match(on_host):  # Only the kernel can follow this link.
                return Target(on_host, is_translated=True)
        return Target(on_host, follows, inside, on_host != unchanged)

    def on_rearrange(self, call: Call) -> None:
        self._cache.on_rearrange(call)

    def on_change_directory(self, call: Call) -> None:
        self._cache.on_change_directory(call)

    def _opened_path(self, link: bytes, on_host: bytes) -> bytes | None:
        """Return the path by which a process has opened a file that may be mounted twice.

        `link` is relative to /proc, and leads to `on_host`.
        """
        if not self.mounts.has_read_only_aliases:
            return None
        return self.mounts.alias(on_host, read_only=self._was_opened_read_only(link))

    def _was_opened_read_only(self, link: bytes) -> bool:
        pid, _, name = link.partition(b"/")
        if name != b"cwd":
            return _is_marked(link)
        owner = self.threads.get(int(pid))
        return owner is not None and owner.process.has_read_only_cwd

    def read_link(self, thread: Thread, path: bytes) -> bytes:
        """Return the text of a link on the host as the thread should see it. Raises OSError."""
        if path == b"/proc/self":
            return b"%d" % thread.process.pid
        if path == b"/proc/thread-self":
            return b"%d/task/%d" % (thread.process.pid, thread.id)
        if link := _PROCESS_LINK.fullmatch(path):
            text = self._read_process_link(link)
            return self.shown_path(thread, text) or text
        return os.readlink(path)

    def shown_path(self, thread: Thread, on_host: bytes) -> bytes | None:
        inside, root = self.mounts.from_host(on_host), thread.process.root
        if inside is None:
            return None
        return (
            inside.removeprefix(root) if (inside + b"/").startswith(root + b"/") else inside
        ) or b"/"

    def is_in_volume(self, target: Target) -> bool:
        return not (real_path(target) + b"/").startswith(self.mounts.root + b"/")

    def is_shared(self, inode: int) -> bool:
        return inode in self._shared.inodes

    def on_enter(self, directory: Target) -> None:
        if directory.inside is not None:
            self.mounts.remember(directory.inside)

    def on_open_for_reading(self, call: Call, target: Target) -> None:
        if not self.mounts.has_read_only_aliases:
            return
        index = FILES[call.name].following
        flags = call.arguments[index] & ~_READ_ONLY_MARK & ~os.O_SYNC
        if self.is_via_read_only_mount(target):
            if flags & os.O_PATH and _can_open_for_reading(target):
                flags &= _PATH_FLAGS  # With O_PATH, the kernel would drop the mark.
            flags |= _READ_ONLY_MARK
        if flags != call.arguments[index]:
            call.replaced[index] = flags

    def check_writable(self, target: Target, status: os.stat_result) -> None:
        is_stored = stat.S_IFMT(status.st_mode) in (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
        if is_stored and status.st_nlink and self._is_read_only(target, real_path(target)):
            raise error(errno.EROFS)

    def change(self, call: Call, target: Target, status: os.stat_result) -> Target:
        self.check_writable(target, status)
        if not self._shared.contains(status):
            return target
        if target.inside is None:  # A descriptor keeps the shared file, even after a first copy.
            target = Target(real_path(target).removesuffix(DELETED))
            if (path_at := FILES[call.name].path) is not None:
                call.replaced[path_at] = target.path
        self._shared.copy_in_place(target.path)
        return target

    def check_entry(self, target: Target, source: Target | None = None) -> None:
        if target.inside is None:
            return
        if target.inside in self.mounts.sources:
            raise error(errno.EBUSY)
        if source is not None and source.inside is not None:
            points = {self.mounts.mount_point(each) for each in (source.inside, target.inside)}
            if len(points) > 1:
                raise error(errno.EXDEV)
        if self._is_read_only(target, target.path) and target.parent.status():
            raise error(errno.EROFS)

    def _is_read_only(self, target: Target, on_host: bytes) -> bool:
        return self.mounts.is_read_only(on_host) or self.is_via_read_only_mount(target)

    def is_via_read_only_mount(self, target: Target) -> bool:
        """Whether a call names a file through a read-only mount, even if another is writable."""
        if target.inside is None:
            return self.mounts.has_read_only_aliases and self._was_opened_read_only(target.path)
        return self.mounts.is_in_read_only_mount(target.inside)

    def _walk(
        self, thread: Thread, start: bytes, path: bytes, follows: bool, visited: list[bytes]
    ) -> bytes:
        """Resolve links and `..`. Components that do not exist are kept."""
        current, waiting, links = start, components(path), 0
        while waiting:
            name = waiting.pop()
            if name == b"..":
                os.stat(self.mounts.to_host(current) + b"/.")
                if current != thread.process.root:
                    current = current.rpartition(b"/")[0]
            elif name in (b".", b""):
                if links:  # The kernel does not get a link's text, so it cannot check this.
                    os.stat(self.mounts.to_host(current) + b"/" + name)
            else:
                if (current, name, waiting[-1:]) == (b"/proc", b"1", [b"fd"]):
                    name = b"%d" % self._init_pid  # Containers log to /proc/1/fd/1.
                child = current + b"/" + name
                on_host = self.mounts.to_host(child)
                visited.append(on_host)
                link = self._link_at(thread, current, on_host) if waiting or follows else None
                if link is None:
                    current = child
                elif (links := links + 1) > LINKS_MAX:
                    raise error(errno.ELOOP)
                else:
                    current, text = link
                    if text.endswith(b"/"):
                        waiting.append(b"")
                    waiting += components(text)
        return current

    def _link_at(self, thread: Thread, parent: bytes, on_host: bytes) -> tuple[bytes, bytes] | None:
        """Return the directory from which a link continues, and the rest of its path."""
        try:
            if link := _PROCESS_LINK.fullmatch(on_host):
                text = self._read_process_link(link)
                inside = None if text.endswith(DELETED) else self.mounts.from_host(text)
                # A descriptor can refer to a link, which the kernel must not follow on the host.
                if inside is None or os.path.islink(text):
                    return None
                return self._opened_path(b"/".join(link.groups()), text) or inside, b""
            text = self.read_link(thread, on_host)
        except OSError:
            return None
        return thread.process.root if text.startswith(b"/") else parent, text

    def _read_process_link(self, link: re.Match[bytes]) -> bytes:
        """Return the path on the host to which a link in a process's directory should lead."""
        if owner := self.threads.get(int(link[1])):
            if link[2] == b"exe" and owner.process.program:
                return owner.process.program
            if link[2] == b"root":
                return self.mounts.to_host(owner.process.root)
        return os.readlink(link[0])


def _directory_on_host(link: bytes) -> bytes:
    try:
        return os.readlink(link)
    except FileNotFoundError:
        raise error(errno.EBADF) from None
    except OSError:  # The path is too long.
        return b""


def _can_open_for_reading(target: Target) -> bool:
    """Whether a file can be opened without side effects, unlike a pipe or a device."""
    status = target.status()
    if status is None or stat.S_IFMT(status.st_mode) not in (stat.S_IFREG, stat.S_IFDIR):
        return False
    return os.access(target.path, os.R_OK)


def _is_marked(path: bytes) -> bool:
    """Whether a path in /proc names a descriptor that has `_READ_ONLY_MARK`."""
    if not (descriptor := _DESCRIPTOR.fullmatch(path)):
        return False
    with open(b"%s/fdinfo/%s" % descriptor.groups(), "rb") as file:
        flags = int(file.read().partition(b"flags:")[2].split()[0], 8)
    return flags & (os.O_ACCMODE | _READ_ONLY_MARK) == _READ_ONLY_MARK


def _has_no_links(path: bytes, follows: bool) -> bool:
    """Check a whole path with one call. Before Linux 5.6, the result is always False."""
    restriction = lookups.NO_LINKS if follows else lookups.NO_LINKS_BEFORE_LAST
    return lookups.check(path, restriction) in (0, errno.ENOENT)


def _suffix(path: bytes) -> bytes:
    """Return the ending with which the kernel insists on a directory, or refuses to remove one."""
    if path.rstrip(b"/").endswith((b"/.", b"/..")):
        return b"/."
    return b"/" if path.endswith(b"/") else b""
