"""Saves settings changed in a running cluster, so that they survive a supervisor restart."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from actors import state_files

FILE_NAME = "overrides.json"


def read(folder: str) -> dict[str, dict[str, Any]]:
    """Return the changed settings by actor name."""
    remedy = "put back a copy, or write `{}` to it to return to the components' own settings"
    return state_files.read_record(Path(folder, FILE_NAME), dict, remedy) or {}


def add(folder: str, actor: str, settings: Mapping[str, Any]) -> None:
    """Durably record changes to an actor's settings."""
    kept = read(folder)
    kept[actor] = {**kept.get(actor, {}), **settings}
    state_files.write_record(Path(folder) / FILE_NAME, kept)
