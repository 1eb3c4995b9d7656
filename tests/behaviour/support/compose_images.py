"""Substitutes for the images of examples/compose, built from the host's Debian packages."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import database_images
import server_images
from server_images import Layer


def _python(files: Layer) -> dict[str, Any]:
    files.server("app", 1000, "")
    database_images.add_python(files)
    return {"Entrypoint": [], "Cmd": ["python3"]}


IMAGES = {"redis:7-alpine": server_images.IMAGES["redis:7-alpine"], "python:3.15-slim": _python}


def build_all(directory: Path) -> list[Path]:
    return [server_images.build(name, directory / name.split(":")[0], IMAGES) for name in IMAGES]
