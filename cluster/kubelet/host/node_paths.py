"""Gives each node its own file system on a host that it shares, and may be unable to write to.

A path in a pod spec, or from a CSI driver or device plugin, is the first of these:

1. A directory that `raykube up --mount` has mapped, for volumes.
2. /var/lib/kubelet or a directory of container logs, in the node's data directory.
3. The host's path, if it exists or the node can create it.
4. A substitute in `DATA/host-paths`, which is named after the first component that the host lacks.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import PurePosixPath
from typing import Any
from urllib.parse import quote

KUBELET_ROOT = "/var/lib/kubelet"
HOST_LOGS = ".host"
"""The mount point of the host's /var/log inside a node's substitute for that directory."""
_LOGS = "/var/log"
_KERNEL_DIRECTORIES = ("/proc/", "/sys/")
_OTHER_RUNTIMES = ("/var/lib/docker", "/var/lib/containerd", "/var/lib/containers")
"""Log collectors mount these just in case. They are closed to users, and have no logs of ours."""


class NodePaths:
    def __init__(self, data_dir: str, mounts: Mapping[str, Any] | None = None) -> None:
        """Set up the path mapping. `mounts` has the format of `KubeletSettings.mounts`."""
        self._mounts = dict(sorted((mounts or {}).items(), key=lambda each: -len(each[0])))
        self._folders = {
            KUBELET_ROOT: data_dir,
            f"{_LOGS}/pods": os.path.join(data_dir, "logs", "pods"),
            f"{_LOGS}/containers": os.path.join(data_dir, "logs", "containers"),
        }
        """The host path of each directory, by the path that pods use."""
        self.substitutes = os.path.join(data_dir, "host-paths")
        self.own_logs = os.path.join(self.substitutes, quote(_LOGS, safe=""))
        """The node's /var/log, if the node cannot write to the host's."""

    def on_machine(self, path: str, *, creates: bool = False) -> str:
        """Translate a path on the node to the real host path.

        Unless the caller `creates` the path, only a substitute that already exists is returned.
        """
        if moved := _moved(path, self._folders):
            return moved
        substitute = self._find_substitute(os.path.realpath(path))
        return substitute if substitute and (creates or os.path.lexists(substitute)) else path

    def of_volume(self, path: str, *, creates: bool = False) -> tuple[str, bool]:
        """Return the host path of a volume, and whether the innermost mount is read-only."""
        for target, mount in self._mounts.items():
            if moved := _moved(path, {target: mount["path"]}):
                return moved, bool(mount["read_only"])
        if os.path.normpath(path) == _LOGS and not os.access(_LOGS, os.W_OK):
            return self.own_logs, False
        return self.on_machine(path, creates=creates), False

    def in_pods(self, path: str) -> str:
        """Translate a host path to the path that a driver in a pod sees."""
        return _moved(path, {self._folders[KUBELET_ROOT]: KUBELET_ROOT}) or path

    def below(self, path: str) -> dict[str, str]:
        """Return the host paths of the mapped directories directly inside `path`, by name."""
        directory = os.path.normpath(path)
        inside = {
            os.path.basename(name): real
            for name, real in self._folders.items()
            if os.path.dirname(name) == directory
        }
        if self.of_volume(path)[0] == self.own_logs and os.access(_LOGS, os.R_OK | os.X_OK):
            inside[HOST_LOGS] = os.path.realpath(_LOGS)
        return inside

    def _find_substitute(self, path: str) -> str:
        """Return the substitute for a path without links, or "" if the host's path applies."""
        if path.startswith(_KERNEL_DIRECTORIES):
            return ""
        prefix = "/"
        for name in PurePosixPath(path).parts[1:]:
            parent = prefix
            prefix = os.path.join(parent, name)
            if prefix == _LOGS and os.path.isdir(_LOGS):
                continue  # Each of its entries is either the host's or the node's.
            if parent == _LOGS:  # A collector that mounts /var/log must see what other pods log.
                substitute = os.path.join(self.own_logs, name)
            else:
                substitute = os.path.join(self.substitutes, quote(prefix, safe=""))
            # Pods must not lose their data because the host's administrator has created the path.
            if _is_out_of_reach(prefix) or has_files(substitute):
                return substitute + path.removeprefix(prefix)
        return ""


def _is_out_of_reach(path: str) -> bool:
    """Return whether the node can neither use nor create a path on the host."""
    if os.path.lexists(path):
        return path in _OTHER_RUNTIMES and not os.access(path, os.X_OK)
    # A directory that cannot be searched may have the path, which must not appear to be empty.
    parent = os.path.dirname(path)
    is_known_missing = os.path.isdir(parent) and os.access(parent, os.X_OK)
    return is_known_missing and not os.access(parent, os.W_OK)


def has_files(path: str) -> bool:
    """Return whether a substitute holds any data."""
    if os.path.islink(path):  # It leads to one of the host's logs.
        return False
    return os.path.isfile(path) or any(files for _, _, files in os.walk(path))


def _moved(path: str, folders: dict[str, str]) -> str:
    """Translate a path that is inside one of `folders`, or else return ""."""
    clean = os.path.normpath(path)
    for old, new in folders.items():
        if clean == old or clean.startswith(f"{old}/"):
            return new + clean.removeprefix(old)
    return ""
