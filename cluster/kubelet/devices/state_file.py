"""Reads a JSON state file in the node's directory, which is always replaced atomically."""

from __future__ import annotations

import json
import os
from typing import Any


def load(path: str, otherwise: Any) -> Any:
    """Read a file, or return `otherwise` if it is missing. Raises ValueError if corrupt."""
    try:
        with open(path, encoding="utf-8") as file:
            return json.load(file)
    except FileNotFoundError:
        return otherwise
    except ValueError as error:
        text = "delete this node's pods that use devices, then remove the file"
        raise ValueError(f"{path} cannot be read ({error}): {text}") from error


def save(path: str, value: Any) -> None:
    with open(f"{path}.new", "w", encoding="utf-8") as file:
        json.dump(value, file)
        file.flush()
        os.fsync(file.fileno())
    os.replace(f"{path}.new", path)
