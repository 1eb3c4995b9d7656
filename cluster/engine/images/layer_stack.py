"""Reads a stack of unpacked layers as overlayfs would show it, without a mount. All calls block.

A layer hides a lower file with a whiteout. No directory is opaque, because that mark differs
between user namespaces: a layer has a whiteout for each hidden child instead.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator, Sequence
from typing import NamedTuple

DEPTH_MAX = 256
PATH_BYTES_MAX = 4095
PORTABLE_WHITEOUT = "\x01whiteout"
"""The target of a link that serves as a whiteout where the file system refuses the device 0:0."""
_LINKS_MAX = 255


class StackEntry(NamedTuple):
    """A visible file. Its `path` is relative to the layers' roots, and crosses no symbolic link."""

    path: str
    status: os.stat_result
    roots: tuple[int, ...]
    """The descriptors of the layers that have it, top first. Only directories have several."""

    @property
    def is_directory(self) -> bool:
        return stat.S_ISDIR(self.status.st_mode)

    @contextlib.contextmanager
    def open(self) -> Iterator[int]:
        with opened(self.path or ".", os.O_RDONLY | os.O_NONBLOCK, self.roots[0]) as descriptor:
            yield descriptor

    def link_target(self) -> str:
        is_link = stat.S_ISLNK(self.status.st_mode)
        return os.readlink(self.path, dir_fd=self.roots[0]) if is_link else ""

    def child(self, name: str) -> StackEntry | None:
        path = f"{self.path}/{name}" if self.path else name
        top: StackEntry | None = None
        for root in self.roots if self.is_directory else ():
            try:
                entry = StackEntry(path, os.lstat(path, dir_fd=root), (root,))
            except FileNotFoundError:
                continue
            if not entry.is_directory:
                is_whiteout = stat.S_ISCHR(entry.status.st_mode)
                is_whiteout = is_whiteout or entry.link_target() == PORTABLE_WHITEOUT
                return top or (None if is_whiteout else entry)
            top = entry if top is None else top._replace(roots=(*top.roots, root))
        return top

    def children(self) -> dict[str, StackEntry]:
        names: set[str] = set()
        for root in self.roots if self.is_directory else ():
            with opened(self.path or ".", os.O_RDONLY, root) as directory:
                names.update(os.listdir(directory))
        return {name: entry for name in sorted(names) if (entry := self.child(name))}

    def find(self, parts: Sequence[str]) -> StackEntry | None:
        """Return a descendant, without following symbolic links."""
        entry: StackEntry | None = self
        for name in parts:
            entry = entry and entry.child(name)
        return entry


@contextlib.contextmanager
def opened(name: str, flags: int, directory: int | None = None) -> Iterator[int]:
    descriptor = os.open(name, flags | os.O_NOFOLLOW, 0o600, dir_fd=directory)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def open_root(layers: Sequence[str]) -> Iterator[StackEntry]:
    """Open the root directory of at least one layer. The top layer is first."""
    with contextlib.ExitStack() as stack:
        roots = tuple(stack.enter_context(opened(each, os.O_DIRECTORY)) for each in layers)
        yield StackEntry("", os.fstat(roots[0]), roots)


def resolve(root: StackEntry, parts: Sequence[str]) -> list[str]:
    """Resolve the symbolic links in a path, as if `root` were `/`. Raises ValueError.

    Components that do not exist are returned unchanged.
    """
    waiting, links = list(reversed(parts)), 0
    walked: list[tuple[str, StackEntry | None]] = []
    while waiting:
        name = waiting.pop()
        if name == "..":
            del walked[-1:]
        elif name not in ("", "."):
            parent = walked[-1][1] if walked else root
            entry = parent and parent.child(name)
            if entry and (target := entry.link_target()):
                links += 1
                walked = [] if target.startswith("/") else walked
                waiting += reversed(target.split("/"))
            else:
                walked.append((name, entry))
        if links > _LINKS_MAX:
            raise ValueError(f"the path has more than {_LINKS_MAX} symbolic links")
        if len(walked) > DEPTH_MAX:
            raise ValueError(f"the path is more than {DEPTH_MAX} directories deep")
    return [name for name, _ in walked]


def look_up(root: StackEntry, path: str) -> StackEntry | None:
    """Return the file that a container would find at a path."""
    try:
        return root.find(resolve(root, path.split("/")))
    except (ValueError, OSError):
        return None


def read_text(layers: Sequence[str], path: str, size_bytes_max: int) -> str:
    """Read a regular file. Return "" if the path is missing or is not a regular file."""
    with open_root(layers) as root:
        entry = look_up(root, path)
        if entry is None or not stat.S_ISREG(entry.status.st_mode):
            return ""
        with entry.open() as file:
            return os.read(file, size_bytes_max).decode(errors="replace")
