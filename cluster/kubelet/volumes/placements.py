"""Records mounted volumes on disk, so that the records survive a kubelet restart.

`DATA/pods/UID/mounted/NAME.json` is written before setup and removed after teardown. After a crash,
the next kubelet therefore knows every mount that may exist. The records are disposable, because no
mount survives a power cut.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace

from actors import state_files
from cluster.engine import records
from cluster.kubelet.volumes.plugin import MountedVolume

_READY = "ready"


class Placements:
    def __init__(self, data_dir: str) -> None:
        self._data_dir = data_dir
        self._known: dict[str, dict[str, MountedVolume]] = {}
        self._ready: set[tuple[str, str]] = set()
        for uid in records.pod_uids(data_dir):
            self._load(uid)

    def _load(self, uid: str) -> None:
        folder = self._folder(uid)
        for name in sorted(os.listdir(folder)) if os.path.isdir(folder) else ():
            found = records.read_json(folder, name) if name.endswith(".json") else None
            if found is None:
                continue
            ready = found.pop(_READY, False)
            placed = MountedVolume(**found)
            self._known.setdefault(uid, {})[placed.name] = placed
            if ready:
                self._ready.add((uid, placed.name))

    def _folder(self, uid: str) -> str:
        return os.path.join(self._data_dir, "pods", uid, "mounted")

    def get(self, uid: str, name: str) -> MountedVolume | None:
        return self._known.get(uid, {}).get(name)

    def of_pod(self, uid: str) -> list[MountedVolume]:
        return list(self._known.get(uid, {}).values())

    def all(self) -> Iterator[MountedVolume]:
        for placed in self._known.values():
            yield from placed.values()

    def others(self, placed: MountedVolume) -> list[MountedVolume]:
        """Return the other pod volumes on this node that mount the same underlying storage."""
        own = placed.pod_uid, placed.name
        same = (p for p in self.all() if (p.storage, p.plugin) == (placed.storage, placed.plugin))
        return [p for p in same if (p.pod_uid, p.name) != own]

    def is_ready(self, placed: MountedVolume) -> bool:
        """Whether the volume's setup was ever completed, by this kubelet or an earlier one."""
        return (placed.pod_uid, placed.name) in self._ready

    def put(self, placed: MountedVolume, *, ready: bool) -> None:
        folder = self._folder(placed.pod_uid)
        os.makedirs(folder, mode=0o750, exist_ok=True)
        path = os.path.join(folder, f"{placed.name}.json")
        state_files.write_disposable_json(path, placed.to_dict() | {_READY: ready})
        self._known.setdefault(placed.pod_uid, {})[placed.name] = replace(placed)
        if ready:
            self._ready.add((placed.pod_uid, placed.name))

    def drop(self, placed: MountedVolume) -> None:
        path = os.path.join(self._folder(placed.pod_uid), f"{placed.name}.json")
        if os.path.exists(path):
            os.unlink(path)
        self._ready.discard((placed.pod_uid, placed.name))
        of_pod = self._known.get(placed.pod_uid, {})
        of_pod.pop(placed.name, None)
        if not of_pod:
            self._known.pop(placed.pod_uid, None)
