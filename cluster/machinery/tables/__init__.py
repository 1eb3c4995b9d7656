"""Loads the tables that scripts/generate-tables writes.

pointers.json lists the scalar fields that are pointers in Go, in which zero differs from unset
(`replicas: 0`).
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import orjson

_FOLDER = Path(__file__).parent


def load(name: str) -> Any:
    """Read and decode a table file in this package's directory."""
    return orjson.loads((_FOLDER / name).read_bytes())
