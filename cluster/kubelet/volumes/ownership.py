"""Applies fsGroup: gives the pod's group read and write access to a volume's files.

This follows upstream's SetVolumeOwnership. Symbolic links are never followed, because their targets
may be outside the volume.
"""

from __future__ import annotations

import os
import stat

from cluster.engine.system import id_maps
from cluster.kubelet.pods import pod_worker
from cluster.machinery.meta import Object

_FOLDER_BITS = stat.S_ISGID | 0o770
_FILE_BITS = 0o660
_READ_ONLY_FOLDER_BITS, _READ_ONLY_FILE_BITS = stat.S_ISGID | 0o550, 0o440


def group_of(pod: Object) -> tuple[int | None, str]:
    """Return (fsGroup, fsGroupChangePolicy)."""
    context = pod["spec"].get("securityContext") or {}
    return context.get("fsGroup"), context.get("fsGroupChangePolicy") or "Always"


def applicable_group(pod: Object) -> tuple[int | None, str]:
    """Return `group_of` as this node can apply it. Raises ValueError for an unmapped group.

    On a node with a single ID, the group is None, because each container's user owns all files.
    """
    (group, policy), ids = group_of(pod), id_maps.available()
    if group is not None and not ids.is_single and not ids.has_gid(group):
        text = "use a lower ID, or extend the user's range in /etc/subgid"
        raise ValueError(f"fsGroup {group} is not mapped in the node's user namespace: {text}")
    return None if ids.is_single else group, policy


def user_of(pod: Object) -> int | None:
    """Return the runAsUser that all of the pod's containers share, or None if they differ."""
    shared = (pod["spec"].get("securityContext") or {}).get("runAsUser")
    contexts = [each.get("securityContext") or {} for each in pod_worker.all_containers(pod)]
    users = {shared if c.get("runAsUser") is None else c["runAsUser"] for c in contexts}
    return users.pop() if len(users) == 1 else None


def give(root: str, group: int, policy: str, *, read_only: bool = False) -> None:
    """Recursively change a volume's group ownership to the fsGroup.

    With the policy OnRootMismatch, nothing is done if the root directory already matches. The root
    is therefore changed last, so that it marks completion.
    """
    if policy == "OnRootMismatch" and not _differs(root, group, read_only):
        return
    for place, folders, files, descriptor in os.fwalk(root, topdown=False):
        for name in files:
            _give(name, group, descriptor, read_only)
        for name in folders:
            if os.path.islink(os.path.join(place, name)):
                _give(name, group, descriptor, read_only)
        _own(descriptor, os.fstat(descriptor), group, read_only)


def _differs(root: str, group: int, read_only: bool) -> bool:
    found = os.stat(root)
    bits = _bits(found.st_mode, read_only)
    return found.st_gid != group or found.st_mode & bits != bits


def _bits(mode: int, read_only: bool) -> int:
    if stat.S_ISDIR(mode):
        return _READ_ONLY_FOLDER_BITS if read_only else _FOLDER_BITS
    return _READ_ONLY_FILE_BITS if read_only else _FILE_BITS


def _give(name: str, group: int, folder: int, read_only: bool) -> None:
    """Change one file's group and mode, relative to a directory descriptor to avoid symlink
    races.
    """
    found = os.stat(name, dir_fd=folder, follow_symlinks=False)
    if not stat.S_ISREG(found.st_mode):
        os.chown(name, -1, group, dir_fd=folder, follow_symlinks=False)
        return
    descriptor = os.open(name, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)
    try:
        _own(descriptor, os.fstat(descriptor), group, read_only)
    finally:
        os.close(descriptor)


def _own(descriptor: int, found: os.stat_result, group: int, read_only: bool) -> None:
    """Set the group and then the mode, because chown clears a file's setgid bit."""
    if found.st_gid != group:
        os.fchown(descriptor, -1, group)
    mode = stat.S_IMODE(found.st_mode)
    wanted = mode | _bits(found.st_mode, read_only)
    if wanted != mode:
        os.fchmod(descriptor, wanted)
