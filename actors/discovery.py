"""The file `endpoints.json`: the address and state of every actor, readable without Ray."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from actors import state_files

FILE_NAME = "endpoints.json"


def publish(folder: str, picture: dict[str, Any]) -> None:
    """Atomically write `endpoints.json`. `picture` maps each actor's name to its state."""
    state_files.write_disposable(
        Path(folder, FILE_NAME), json.dumps(picture, sort_keys=True).encode()
    )


def read(folder: str) -> dict[str, Any]:
    """Return the last published state of the actors, or an empty dict if there is none."""
    return state_files.read_disposable_json(Path(folder, FILE_NAME), dict) or {}


def age_s(folder: str) -> float | None:
    """Return the age of `endpoints.json` in seconds, or None if the file does not exist."""
    try:
        return max(0.0, time.time() - (Path(folder) / FILE_NAME).stat().st_mtime)
    except FileNotFoundError:
        return None


def has_restarted(entry: Mapping[str, Any], before: int | None) -> bool:
    """Return whether a component is ready and has a PID other than `before`."""
    return bool(entry.get("ready")) and entry.get("pid") not in (None, before)
