"""Recognizes from a path alone that the kernel's `stat` is right, in a container with real mounts.

Reading a file's record costs as much as intercepting the call. It is unnecessary if the path's last
component has no mark (see `owner_marks`), and its directory is in the container's root file system,
which only the container's own calls change. This view marks the name of a link, or of a file with
another owner, before the link or the owner can be seen under that name.
"""

from __future__ import annotations

import errno
import os
import stat
from binascii import crc32
from collections.abc import Iterable

from cluster.engine.system.owner_marks import SLOTS, OwnerMarks
from cluster.engine.tracing import lookups
from cluster.engine.tracing.call_table import AT_FDCWD, FILES, NEW_NAMES
from cluster.engine.tracing.path_cache import PathCache
from cluster.engine.tracing.threads import Call, Handler, Thread
from cluster.engine.tracing.views import DELETED, Target, View, descriptor_path, real_path

_RENAME_EXCHANGE = 2
_ELF_64_BITS = b"\x7fELF\x02"


class MarkedView(View):
    def __init__(self, volumes: Iterable[str], marks: OwnerMarks, cache: PathCache[bool]) -> None:
        super().__init__(volumes)
        self._marks = marks
        self._slots = marks.slots
        self._cache = cache
        """Remembers whether a directory is in the root file system."""
        self.descriptors = [marks.descriptor, *cache.descriptors]

    def handlers(self) -> dict[str, Handler]:
        own: dict[str, Handler] = {
            "chdir": self._cache.on_change_directory,
            "fchdir": self._cache.on_change_directory,
            "io_uring_setup": self._mark_all,  # Its operations bypass the filter.
        }
        return super().handlers() | own

    def needs_no_correction(self, thread: Thread, directory: int, path: bytes) -> bool:
        parent, slash, name = path.rpartition(b"/")
        if self._slots[crc32(name) % SLOTS] or not self.is_uniform:
            return False
        known = self._cache.current()
        if path[:1] != b"/":
            if directory != AT_FDCWD:  # Finding the directory would cost as much as the record.
                return False
            # If a chdir replaces this dict during the lookup, the outdated result is discarded.
            directories = known.working_directories
            working_directory = directories.get(thread)
            if working_directory is None:
                working_directory = directories[thread] = _working_directory(thread)
            if not working_directory:
                return False
            parent = working_directory + slash + parent
        is_in_root = known.paths.get(parent)
        if is_in_root is None:
            is_in_root = known.paths[parent] = _is_in_root(parent)
        return is_in_root

    def on_exec(self, thread: Thread) -> None:
        if not self.is_ready:
            super().on_exec(thread)
            for mount_point in self._volumes:
                self._marks.mark(mount_point)
        if not _is_native(thread):  # The filter lets all calls of a 32-bit program pass.
            self._marks.mark_all()

    def _diverge(self, call: Call) -> None:
        super()._diverge(call)
        if call.name != "chroot":  # The container's other tracers see a new mount too.
            self._marks.mark_all()

    def _mark_all(self, _call: Call) -> None:
        self._marks.mark_all()

    def on_new_name(self, call: Call) -> None:
        shapes = [NEW_NAMES.get(call.name) or FILES[call.name]]
        if call.name == "renameat2" and call.arguments[4] & _RENAME_EXCHANGE:
            shapes.append(FILES[call.name])
            self.on_rearrange(call)  # Either file may be a link or a directory.
        for shape in shapes:
            assert shape.path is not None
            self._marks.mark(call.thread.read_string(call.arguments[shape.path]))

    def on_rearrange(self, call: Call) -> None:
        self._cache.on_rearrange(call)

    def on_other_owner(self, target: Target, status: os.stat_result) -> None:
        path = real_path(target)
        if lookups.check(path, lookups.NO_LINKS_OR_MOUNTS) == errno.EXDEV:  # It is in a volume.
            return
        own_names = 0 if path.endswith(DELETED) else 1
        has_other_names = stat.S_ISREG(status.st_mode) and status.st_nlink > own_names
        if has_other_names or not path:
            self._marks.mark_all()
        else:
            self._marks.mark(path)


class UntracedLinks:
    """Creates symbolic links for the node's own copies into a container, which have no tracer."""

    def __init__(self, marks: OwnerMarks, cache: PathCache[bool]) -> None:
        self._marks = marks
        self._cache = cache
        self.descriptors = [marks.descriptor, *cache.descriptors]

    def create(self, text: str, path: str) -> None:
        self._marks.mark(os.fsencode(path))
        os.symlink(text, path)
        self._cache.invalidate()


def _working_directory(thread: Thread) -> bytes:
    """Return a thread's working directory, or b"" if it is not in the root file system."""
    link = descriptor_path(thread, AT_FDCWD)
    try:
        path = os.readlink(link)
        # The directory may be deleted, or be another container's.
        return path if _is_in_root(path) and os.path.samefile(link, path) else b""
    except OSError:
        return b""


def _is_in_root(directory: bytes) -> bool:
    """Whether a directory's path crosses no mount until a link is added or a directory moved.

    A path with a link or `..` could come to cross one after a removal or a mkdir, which are too
    frequent to announce.
    """
    path = directory + b"/"
    if b"/../" in path:
        return False
    return lookups.check(path, lookups.NO_LINKS_OR_MOUNTS) in (0, errno.ENOENT)


def _is_native(thread: Thread) -> bool:
    try:
        with open(b"%d/exe" % thread.id, "rb", buffering=0) as program:
            return program.read(len(_ELF_64_BITS)) == _ELF_64_BITS
    except OSError:
        return False
