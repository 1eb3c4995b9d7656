"""The directories in the user's home that all clusters share."""

from __future__ import annotations

import os
from pathlib import Path


def data() -> Path:
    return _directory("XDG_DATA_HOME", "~/.local/share")


def cache() -> Path:
    return _directory("XDG_CACHE_HOME", "~/.cache")


def _directory(variable: str, default: str) -> Path:
    return Path("/", os.environ.get(variable) or os.path.expanduser(default), "raykube")
