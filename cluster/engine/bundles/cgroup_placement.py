"""Describes a container's cgroup in its bundle, and chooses its view of /sys/fs/cgroup."""

from __future__ import annotations

import contextlib
import glob
import os
from dataclasses import replace
from functools import lru_cache

from cluster.engine.bundles.oci_config import Placement
from cluster.engine.cgroups import detection, views
from cluster.engine.cgroups.tree import Tree
from cluster.engine.executors.bundle import Json
from cluster.engine.interface.containers import ContainerSpec
from cluster.engine.system import linux


def cgroup_record(tree: Tree, path: str) -> Json:
    """Return the cgroup paths that the helper processes need for a container."""
    record = {"path": path, "members": tree.members_files(path), "kills": tree.kills_file(path)}
    parents = tree.members_files(os.path.dirname(path)) if tree.version == 1 else []
    return record | {"parents": parents}


def _cgroups_path(tree: Tree, path: str) -> str:
    """Return the `cgroupsPath` for an OCI runtime.

    With cgroup v1 the path is relative, because each hierarchy may have a different prefix.
    """
    if tree.version == 1:
        return os.path.basename(path)
    return tree.folders(path)[0].removeprefix(views.TOP)


def with_cgroups(
    placement: Placement, folder: str, spec: ContainerSpec, tree: Tree | None, path: str
) -> Placement:
    """Add the container's cgroup, which is `path` in `tree`, and its view of /sys/fs/cgroup."""
    if tree is not None:
        placement = replace(placement, cgroups_path=_cgroups_path(tree, path))
        if spec.privileged and tree.version == 2:  # As with containerd, it sees all cgroups.
            return placement
    elif not spec.resources.memory_limit_bytes:
        return placement
    if not _can_mount_sysfs(placement):
        version = _own_cgroups().version if tree is None else tree.version
        if version != 2 or not (placement.has_mounts and placement.shares_host_kernel):
            view = _view_in_host_sysfs(placement, folder, tree, path)
            return replace(placement, cgroup_mounts=view)
        # The top of cgroup v2 has no files to cover, and a JVM would still find a covered mount.
        placement = replace(placement, sysfs_parts=_sysfs_without_cgroups())
    if tree is None:
        view = views.with_generated_files(folder, _own_cgroups())
    else:
        # A JVM ignores all limits if a hierarchy is missing, even one that the node does not use.
        others = _own_cgroups().directories.values() if tree.version == 1 else ()
        view = views.of_cgroups(tree.version, [*others, *tree.folders(path)])
    namespaces = dict(placement.namespaces)
    if view and (tree is None or tree.version == 2):
        namespaces["cgroup"] = ""  # It makes the path in /proc/self/cgroup match the view.
    return replace(placement, cgroup_mounts=view, namespaces=namespaces, needs_own_sysfs=bool(view))


def _can_mount_sysfs(placement: Placement) -> bool:
    """Return whether the executor may mount sysfs, which requires that it owns the network."""
    if placement.isolation != "root" or not placement.shares_host_kernel:
        return False
    return "network" in placement.namespaces or linux.owns_network()


def _sysfs_without_cgroups() -> list[str]:
    paths = {*glob.glob("/sys/*"), *glob.glob("/sys/fs/*")}
    return sorted(paths - {"/sys/fs", views.TOP})


def _view_in_host_sysfs(
    placement: Placement, folder: str, tree: Tree | None, path: str
) -> views.View:
    """Return the view of a container that keeps the host's cgroup mounts and paths."""
    if tree is None:
        view = views.generated_at_host_paths(folder, _own_cgroups())
        if placement.has_mounts:  # Unlike the tracer, a mount needs an existing mount point.
            return {target: view[target] for target in filter(os.path.exists, view)}
        return view
    if placement.has_mounts:
        return {}
    own = tree.folders(path)
    return views.of_cgroups(tree.version, own) | {directory: directory for directory in own}


def _own_cgroups() -> detection.OwnCgroups:
    with contextlib.suppress(FileNotFoundError), open("/proc/self/cgroup", "rb") as file:
        return _cached_cgroups(file.read())
    return _cached_cgroups(b"")


@lru_cache(maxsize=1)
def _cached_cgroups(_membership: bytes) -> detection.OwnCgroups:
    """Read the mount table, which grows with the pods, only after this process has been moved."""
    return detection.own_cgroups()
