"""Reads an API server's audit log incrementally."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from cluster.machinery.codec import json_codec


class AuditLog:
    def __init__(self, path: Path) -> None:
        self._path, self._position, self._begun = path, 0, b""

    def read(self) -> Sequence[dict[str, Any]]:
        """Return the events that were appended since the last call."""
        if not self._path.exists():
            return ()
        with self._path.open("rb") as file:
            file.seek(self._position)
            data = file.read()
        self._position += len(data)
        *lines, self._begun = (self._begun + data).split(b"\n")
        return [json_codec.decode(line) for line in lines]
