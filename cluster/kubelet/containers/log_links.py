"""Maintains the links in `/var/log/containers`, where log collectors look for container logs."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from cluster.engine.system import directories
from cluster.machinery.meta import Object


def add(data_dir: str, pod: Object, container: str, container_id: str, log_path: str) -> None:
    """Create the symlink to a container's log.

    The link is relative, so it also works in a pod that mounts both log directories.
    """
    if not os.path.exists(log_path):
        return
    folder = _folder(data_dir)
    directories.create(str(folder))
    link = folder / f"{_prefix(pod)}{container}-{container_id}.log"
    link.unlink(missing_ok=True)
    link.symlink_to(os.path.relpath(log_path, folder))


def tidy(data_dir: str, pod: Object) -> None:
    """Remove a pod's links whose log files are gone."""
    with contextlib.suppress(FileNotFoundError):
        for link in _folder(data_dir).iterdir():
            if link.name.startswith(_prefix(pod)) and not link.exists():
                link.unlink(missing_ok=True)


def _folder(data_dir: str) -> Path:
    return Path(data_dir, "logs", "containers")


def _prefix(pod: Object) -> str:
    """Return the prefix of a pod's links. It is unambiguous because names contain no "_"."""
    metadata = pod["metadata"]
    return f"{metadata['name']}_{metadata.get('namespace', 'default')}_"
