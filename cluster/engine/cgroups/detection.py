"""Detects which cgroups a node can use on this host, by trying to create them.

With cgroup v1, the node's cgroups are created below this process's cgroup or its nearest usable
ancestor. With cgroup v2, delegated cgroups are preferred (see `is_delegated`).
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from actors import state_files
from cluster.engine.cgroups.tree import CONTROLLERS, Tree

log = logging.getLogger(__name__)

RECORD = "cgroups.json"

_MARKS = ("user.delegate", "trusted.delegate")
"""systemd sets these attributes on units with Delegate=yes. The first is new in version 251."""
PROCESSES = "raykube-processes"
_ROUNDS = 100
_MOUNTS, _OWN = "/proc/self/mountinfo", "/proc/self/cgroup"


def open_tree(data_dir: str, *, at_top: bool = False) -> Tree | None:
    """Return the node's existing cgroup tree or a new one, or None if none can be created.

    The tree's location is saved to disk, so a restarted kubelet finds it even from a different
    cgroup. If `at_top` is set, the tree is created directly below the root cgroup, where other
    programs can find it by `Tree.name`.
    """
    known = recorded(data_dir)
    if known is not None and known.exists(""):
        return known
    name = _tree_name(data_dir)
    tree = _everywhere(detect(name, own=os.devnull), name) if at_top else detect(name)
    if tree is not None:
        state_files.write_record(os.path.join(data_dir, RECORD), tree.record())
    return tree


def _tree_name(data_dir: str) -> str:
    return "raykube-" + hashlib.sha256(os.path.abspath(data_dir).encode()).hexdigest()[:12]


def with_cpusets(tree: Tree, data_dir: str) -> Tree | None:
    """Return the tree with the cpuset controller added, or None if that is unavailable."""
    if "cpuset" in tree.roots:
        return tree
    try:
        found = _with_cpusets_v2(tree) if tree.version == 2 else _with_cpusets_v1(tree)
    except OSError as error:
        log.warning("failed to enable the cpuset controller: %s", error)
        return None
    if found is not None:
        state_files.write_record(os.path.join(data_dir, RECORD), found.record())
    return found


def _with_cpusets_v2(tree: Tree) -> Tree:
    (root,) = tree.folders("")
    names = [*tree.roots, "cpuset"]
    Tree(2, dict.fromkeys(names, os.path.dirname(root))).create(tree.name)
    return Tree(2, dict.fromkeys(names, root))


def _with_cpusets_v1(tree: Tree) -> Tree | None:
    """Add the v1 cpuset hierarchy to the tree, rooted below this process's cpuset cgroup."""
    mounted, paths = _read_hierarchies(_MOUNTS, _OWN)
    for mount, shown, _, options in mounted:
        if "cpuset" not in options:
            continue
        for folder in ancestry(mount, shown, paths.get("cpuset", "/")):
            found = Tree(1, {**tree.roots, "cpuset": os.path.join(folder, tree.name)})
            found.create("")
            return found
    return None


def _everywhere(tree: Tree | None, name: str) -> Tree | None:
    """Extend a tree to all mounted v1 hierarchies.

    Container runtimes create cgroups in every hierarchy, and those cgroups must be removed with the
    tree.
    """
    if tree is None or tree.version != 1:
        return tree
    mounted, _ = _read_hierarchies(_MOUNTS, _OWN)
    folders = {os.path.join(mount, name) for mount, *_ in mounted}
    others = folders - set(tree.roots.values())
    found = Tree(1, {**tree.roots, **{folder: folder for folder in sorted(others)}})
    found.create("")
    return found


def recorded(data_dir: str) -> Tree | None:
    return state_files.salvage_record(os.path.join(data_dir, RECORD), Tree.of_record)


def for_cleanup(data_dir: str) -> Tree | None:
    """Return the node's tree for thawing, killing and removal, even if its record is damaged."""
    if not state_files.has_record(os.path.join(data_dir, RECORD)):
        return None
    return recorded(data_dir) or find(_tree_name(data_dir))


def find(name: str, mounts: str = _MOUNTS, own: str = _OWN) -> Tree | None:
    """Find an existing tree where `detect` may create it. Its roots are keyed by directory.

    Other cgroups are not searched: a node in another container can have the same name.
    """
    mounted, paths = _read_hierarchies(mounts, own)
    version, roots = 2, {}
    for mount, shown, kind, options in mounted:
        controller = min(options & paths.keys(), default="")
        for parent in ancestry(mount, shown, paths.get(controller, "/")):
            root = os.path.join(parent, name)
            if os.path.isdir(root):
                roots[root] = root
                if kind == "cgroup":
                    version = 1
                break
    return Tree(version, roots) if roots else None


def detect(name: str, mounts: str = _MOUNTS, own: str = _OWN) -> Tree | None:
    """Create the node's root cgroup, called `name`, with cgroup v1 or else v2.

    Returns the cgroup tree, or None if neither version is usable on this host.
    """
    mounted, paths = _read_hierarchies(mounts, own)
    return _detect_v1(name, mounted, paths) or _detect_v2(name, mounted, paths)


Mounted = tuple[str, str, str, frozenset[str]]
"""(mount point, mounted subdirectory of the hierarchy, file system type, options)"""


class OwnCgroups(NamedTuple):
    version: int
    """The version that has the memory controller."""
    directories: dict[str, str]
    """This process's cgroup in each hierarchy, by the hierarchy's mount point."""


def own_cgroups(mounts: str = _MOUNTS, own: str = _OWN) -> OwnCgroups:
    """Return the cgroups that a child process inherits."""
    try:
        mounted, paths = _read_hierarchies(mounts, own)
    except FileNotFoundError:  # The kernel has no cgroups.
        return OwnCgroups(2, {})
    version = 1 if "memory" in paths else 2
    directories = {}
    for mount, shown, kind, options in mounted:
        if (kind == "cgroup") != (version == 1):
            continue
        controller = min(options & paths.keys(), default="")
        if directory := next(ancestry(mount, shown, paths.get(controller, "/")), ""):
            directories[mount] = directory
    return OwnCgroups(version, directories)


def _read_hierarchies(mounts: str, own: str) -> tuple[list[Mounted], dict[str, str]]:
    """Return the mounted hierarchies, and this process's cgroup for each controller."""
    with open(mounts, encoding="utf-8", errors="surrogateescape") as file:
        mounted = list(_cgroup_mounts(file.read()))
    with open(own, encoding="utf-8", errors="surrogateescape") as file:
        return mounted, dict(own_paths(file.read()))


def _cgroup_mounts(text: str) -> Iterator[Mounted]:
    for line in text.splitlines():
        before, _, after = line.partition(" - ")
        kind, _, options = after.split(" ", 2)
        if kind in ("cgroup", "cgroup2"):
            fields = before.split()
            yield fields[4], fields[3], kind, frozenset(options.split(","))


def own_paths(text: str) -> Iterator[tuple[str, str]]:
    """Parse /proc/self/cgroup into (controller, path) pairs. The controller "" means cgroup v2."""
    for line in text.splitlines():
        _, names, path = line.split(":", 2)
        for name in names.split(","):
            yield name, path


def ancestry(mount: str, shown: str, own: str) -> Iterator[str]:
    """Yield this process's cgroup directory and its ancestors up to the mount point."""
    inside = own.removeprefix(shown.rstrip("/")).strip("/")
    parts = inside.split("/") if inside else []
    for end in range(len(parts), -1, -1):
        folder = os.path.join(mount, *parts[:end])
        if os.path.isdir(folder):
            yield folder


def _detect_v1(name: str, mounted: list[Mounted], paths: dict[str, str]) -> Tree | None:
    """Create a cgroup v1 tree.

    Return None if the memory or pids controller is unusable, because cgroup v2 may provide it
    instead.
    """
    roots = {}
    for controller in CONTROLLERS:
        for mount, shown, kind, options in mounted:
            if kind != "cgroup" or controller not in options:
                continue
            for folder in ancestry(mount, shown, paths.get(controller, "/")):
                root = os.path.join(folder, name)
                if _usable_v1(root):
                    roots[controller] = root
                    break
    if {"memory", "pids"} <= roots.keys():
        return Tree(1, roots)
    for root in roots.values():
        with contextlib.suppress(OSError):
            os.rmdir(root)
    return None


def _usable_v1(root: str) -> bool:
    try:
        os.makedirs(root, mode=0o755, exist_ok=True)
    except OSError as error:
        log.debug("no control groups at %s: %s", root, error)
        return False
    return True


def _detect_v2(name: str, mounted: list[Mounted], paths: dict[str, str]) -> Tree | None:
    for mount, shown, kind, _ in mounted:
        if kind != "cgroup2":
            continue
        for folder in by_preference(ancestry(mount, shown, paths.get("", "/"))):
            tree = _usable_v2(folder, name)
            if tree is not None:
                return tree
    return None


def _usable_v2(folder: str, name: str) -> Tree | None:
    with open(os.path.join(folder, "cgroup.controllers"), encoding="utf-8") as file:
        here = set(file.read().split()) & set(CONTROLLERS)
    if not {"memory", "pids"} <= here:
        return None
    root = os.path.join(folder, name)
    try:
        if is_delegated(folder):
            make_room(folder)
        Tree(2, dict.fromkeys(sorted(here), folder)).create(name)
    except OSError as error:
        log.debug("no control groups at %s: %s", root, error)
        with contextlib.suppress(OSError):
            os.rmdir(root)
        return None
    return Tree(2, dict.fromkeys(sorted(here), root))


# Finds the cgroup v2 directory that systemd or a container runtime has delegated to us.
# Only the owner of a delegated cgroup may subdivide it; all others belong to systemd
# (https://systemd.io/CGROUP_DELEGATION). A cgroup with processes cannot enable controllers for its
# children, so those processes are first moved to a child.


def by_preference(folders: Iterable[str]) -> list[str]:
    """Sort the candidate parent directories for the node's cgroups, best first.

    `folders` lists this process's cgroup and its ancestors, nearest first. In the result, delegated
    cgroups come first. The others follow from the root down, because the root is not removed when a
    login session or service stops.
    """
    found = list(folders)
    ours = [folder for folder in found if is_delegated(folder)]
    return [*ours, *(folder for folder in reversed(found) if folder not in ours)]


def is_delegated(folder: str) -> bool:
    """Whether a v2 cgroup is delegated, so that this process may create children in it.

    A container's root cgroup counts as delegated. The host's root, which has no `cgroup.type` file,
    does not.
    """
    if os.path.ismount(folder):
        return os.path.exists(os.path.join(folder, "cgroup.type"))
    for mark in _MARKS:
        with contextlib.suppress(OSError):
            return os.getxattr(folder, mark) == b"1"
    return False


def make_room(folder: str) -> None:
    """Move a delegated cgroup's processes to a child. Raises OSError if not permitted."""
    members = os.path.join(folder, "cgroup.procs")
    for _ in range(_ROUNDS):
        with open(members, encoding="utf-8") as file:
            pids = file.read().split()
        if not pids:
            return
        below = os.path.join(folder, PROCESSES)
        os.makedirs(below, exist_ok=True)
        for pid in pids:
            _move(pid, os.path.join(below, "cgroup.procs"))


def _move(pid: str, members: str) -> None:
    with contextlib.suppress(ProcessLookupError), open(members, "w", encoding="utf-8") as file:
        file.write(pid)
