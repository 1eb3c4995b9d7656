"""The installed version of Ray, and whether raykube may rely on that version's internals.

This module does not import Ray, which reads its environment only once, during the import.
"""

from __future__ import annotations

import re
from importlib import metadata

Release = tuple[int, int]

OLDEST_LEAN: Release = (2, 60)
OLDEST_WITH_DISK_STORAGE: Release = (2, 60)
NEWEST_KNOWN: Release = (2, 61)
"""Raise this after `RAY_VERSION=X.Y scripts/test` has passed with the new value."""


def installed() -> str:
    """Return Ray's version, or "" if Ray was installed without metadata."""
    try:
        return metadata.version("ray")
    except metadata.PackageNotFoundError:
        return ""


def is_known(version: str) -> bool:
    """Return whether raykube has been tested with this release or a later one."""
    release = _release(version)
    return release is not None and release <= NEWEST_KNOWN


def can_be_lean(version: str) -> bool:
    """Return whether `ray_lean` and the worker zygote have been verified with this Ray version."""
    release = _release(version)
    return release is not None and OLDEST_LEAN <= release <= NEWEST_KNOWN


def has_disk_storage(version: str) -> bool:
    """Return whether Ray's head can keep its data on disk. Older heads abort on that setting."""
    release = _release(version)
    return release is None or release >= OLDEST_WITH_DISK_STORAGE


def _release(version: str) -> Release | None:
    """Return the major and minor version, or None for a nightly build or release candidate."""
    match = re.fullmatch(r"(\d+)\.(\d+)\.\d+", version)
    return (int(match[1]), int(match[2])) if match else None
