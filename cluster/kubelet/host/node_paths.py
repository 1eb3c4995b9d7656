"""Maps the standard kubelet directories to per-node directories on a shared host.

Each node has its own /var/lib/kubelet and container log directories inside its data directory. Pods
refer to the standard paths through hostPath volumes, and CSI drivers and device plugins also use
the standard paths.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Any

KUBELET_ROOT = "/var/lib/kubelet"


class NodePaths:
    def __init__(self, data_dir: str, mounts: Mapping[str, Any] | None = None) -> None:
        """Set up the path mapping. `mounts` has the format of `KubeletSettings.mounts`."""
        self._mounts = dict(sorted((mounts or {}).items(), key=lambda each: -len(each[0])))
        self._folders = {
            KUBELET_ROOT: data_dir,
            "/var/log/pods": os.path.join(data_dir, "logs", "pods"),
            "/var/log/containers": os.path.join(data_dir, "logs", "containers"),
        }
        """The host path of each directory, by the path that pods use."""

    def on_machine(self, path: str) -> str:
        """Translate a path on the node, as it appears in a pod spec, to the real host path."""
        return _moved(path, self._folders)

    def of_volume(self, path: str) -> tuple[str, bool]:
        """Return the host path of a volume, and whether the innermost mount is read-only."""
        for target, mount in self._mounts.items():
            if f"{os.path.normpath(path)}/".startswith(f"{target}/"):
                return _moved(path, {target: mount["path"]}), bool(mount["read_only"])
        return self.on_machine(path), False

    def in_pods(self, path: str) -> str:
        """Translate a host path to the path that a driver in a pod sees."""
        return _moved(path, {self._folders[KUBELET_ROOT]: KUBELET_ROOT})

    def below(self, path: str) -> dict[str, str]:
        """Return the host paths of the mapped directories directly inside `path`, by name."""
        found = self._folders.items()
        folder = os.path.normpath(path)
        return {os.path.basename(n): real for n, real in found if os.path.dirname(n) == folder}


def _moved(path: str, folders: dict[str, str]) -> str:
    clean = os.path.normpath(path)
    for old, new in folders.items():
        if clean == old or clean.startswith(f"{old}/"):
            return new + clean.removeprefix(old)
    return path
