"""The volumes whose files the kubelet writes: configMap, secret, downwardAPI and projected."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace

from cluster.engine.system import id_maps
from cluster.kubelet.volumes import atomic_writer, mounting, ownership, payload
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
    if _is_sensitive(volume) and _is_empty_directory(folder) and mounting.can_mount():
        mounting.tmpfs(folder, None)
    os.chmod(folder, 0o755)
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
