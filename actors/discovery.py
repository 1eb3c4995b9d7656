"""Files with the address and state of every actor, readable without Ray."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from actors import state_files

FILE_NAME = "endpoints.json"
ADDRESSES, ADDRESSES_COPY = "addresses.json", "addresses-copy.json"
"""The addresses of the actors that can move, by kind. The supervisor copies them to each host."""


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


def addresses(path: str, kind: str) -> list[str]:
    """Return the current addresses of a kind of actor. The list is empty if they are unknown."""
    if not path:
        return []
    return state_files.read_disposable_json(path, lambda by_kind: [*by_kind[kind]]) or []


def addresses_for_hosts(folder: str) -> tuple[tuple[str, bytes], ...]:
    """Return the path and content of the copy that each host needs, if there is one."""
    content = state_files.salvage_record(Path(folder, ADDRESSES), state_files.encode_record)
    return ((str(Path(folder, ADDRESSES_COPY)), content),) if content else ()
