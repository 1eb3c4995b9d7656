"""Saves settings changed in a running cluster, so that they survive a supervisor restart."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from actors import files

FILE_NAME = "overrides.json"


def read(folder: str) -> dict[str, dict[str, Any]]:
    """Return the changed settings by actor name."""
    try:
        found: dict[str, dict[str, Any]] = json.loads((Path(folder) / FILE_NAME).read_text())
    except FileNotFoundError:
        return {}
    return found


def add(folder: str, actor: str, settings: Mapping[str, Any]) -> None:
    """Durably record changes to an actor's settings."""
    kept = read(folder)
    kept[actor] = {**kept.get(actor, {}), **settings}
    files.replace_json(Path(folder) / FILE_NAME, kept)
