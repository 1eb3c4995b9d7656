"""Reads the host's CDI specs."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterable

from cluster.machinery import config_files
from cluster.machinery.meta import Object

_EDITS = {"env": [str], "deviceNodes": [{}], "mounts": [{"options": [str]}], "hooks": [{}]}
_FIELDS = {"kind": str, "containerEdits": _EDITS, "devices": [{"containerEdits": _EDITS}]}
log = logging.getLogger(__name__)


def read(folders: Iterable[str]) -> list[list[Object]]:
    """Read all CDI specs. They are not cached, because drivers write them just before use."""
    return [[spec for path in _files(folder) if (spec := _read(path))] for folder in folders]


def _files(folder: str) -> list[str]:
    names = sorted(os.listdir(folder)) if os.path.isdir(folder) else []
    return [os.path.join(folder, n) for n in names if n.endswith((".json", ".yaml", ".yml"))]


def _read(path: str) -> Object | None:
    try:
        with open(path, "rb") as file:
            return config_files.parse(file.read(), path, _FIELDS, lenient=True)
    except (OSError, ValueError) as error:
        log.warning("skipping a CDI spec that cannot be read: %s", error)
        return None
