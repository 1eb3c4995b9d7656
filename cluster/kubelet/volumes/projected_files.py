"""The volumes whose files the kubelet writes: configMap, secret, downwardAPI and projected."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import replace

from cluster.engine.interface.containers import Mount
from cluster.engine.system import id_maps
from cluster.kubelet.volumes import atomic_writer, mounting, ownership, payload, sub_paths
from cluster.machinery.meta import Object


def bring_up_to_date(
    pod: Object,
    volume: Object,
    folder: str,
    objects: payload.Objects,
    allocatable: Mapping[str, str],
) -> None:
    """Write a volume's files and make them readable by the fsGroup.

    Raises ConfigError if a source is missing.
    """
    os.makedirs(folder, exist_ok=True)
    # Files on disk are from an earlier release. A running container still uses that directory.
    if _is_empty_directory(folder):
        if _is_sensitive(volume) and mounting.can_mount():
            mounting.tmpfs(folder, None)
        # These are upstream's modes. Containers always mount the directory read-only.
        os.chmod(folder, 0o1777 if _is_sensitive(volume) else 0o777)
    files = payload.files(pod, volume, objects, allocatable)
    group, _ = ownership.applicable_group(pod)
    ids = id_maps.available()
    for path, file in files.items():
        if ids.is_single:  # The kubelet and the containers both read the file as its owner.
            files[path] = replace(file, owner=0, mode=file.mode | 0o400)
        elif not ids.has_uid(file.owner):  # The container's start reports the unmapped user.
            files[path] = replace(file, owner=0)
    if group is None:
        atomic_writer.write(folder, files)
        return
    files = {path: replace(file, mode=file.mode | 0o440) for path, file in files.items()}
    if atomic_writer.write(folder, files):
        ownership.give(folder, group, "Always", read_only=True)


def create_mount_points(folder: str, volume_mount: Object, mounts: Sequence[Mount]) -> None:
    """Create directories for the mounts inside a volume, which is read-only for the runtime.

    Raises ConfigError or OSError.
    """
    prefix = os.path.normpath(os.path.join("/", volume_mount["mountPath"])) + "/"
    for mount in mounts:
        target = os.path.normpath(mount.target)
        if not (target.startswith(prefix) and os.path.isdir(mount.source)):
            continue
        inner = target.removeprefix(prefix)
        # An update replaces the directories of the volume's items, and would detach the mount.
        if not os.path.islink(os.path.join(folder, inner.partition("/")[0])):
            path = sub_paths.resolve(folder, inner, volume_mount["name"])
            os.close(sub_paths.open_inside(folder, path))


def _is_sensitive(volume: Object) -> bool:
    """Whether a volume's files must be kept in a tmpfs rather than on disk.

    As in Kubernetes, this applies to secret, downwardAPI and projected volumes, but not to
    configMap volumes.
    """
    return payload.kind_of(volume) != "configMap"


def _is_empty_directory(folder: str) -> bool:
    return not os.path.ismount(folder) and not os.listdir(folder)


def unmount_all(volumes_folder: str) -> None:
    """Unmount the in-memory volumes of a pod, which discards their content. Blocking."""
    for kind in payload.WRITTEN:
        if os.path.isdir(folder := os.path.join(volumes_folder, kind)):
            mounting.unmount(folder)
