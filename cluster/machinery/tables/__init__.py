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
    """The decoded content of a table file beside this module."""
    return orjson.loads((_FOLDER / name).read_bytes())
