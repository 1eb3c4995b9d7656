"""Reads a file of Chaos Mesh objects. Errors are ValueErrors that name the file and line.

This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from cluster.lab.chaos.mesh import translation
from cluster.lab.chaos.mesh.translation import ObjectError, Translation
from cluster.machinery import config_files


def documents(data: bytes, path: str) -> list[bytes]:
    """Split a file into its YAML documents, or return an empty list if none is a Chaos Mesh
    object.

    Each document is padded with leading empty lines to preserve its line numbers.
    """
    if not any(map(translation.is_mesh, config_files.parse_all(data, path))):
        return []
    found, lines, text = [], 0, re.sub(r"\r\n?", "\n", config_files.text(data, path))
    for part in re.split(r"(?m)^(?=---(?:\s|$))", text):
        document = ("\n" * lines + part).encode()
        if not re.search(r"(?m)^%YAML ", part) and config_files.parse_all(document, path):
            found.append(document)
        lines += part.count("\n")
    return found


def translate(
    parts: Sequence[bytes], path: str, now_s: float, duration_s: float | None
) -> Translation:
    objects = [config_files.parse(part, path) for part in parts]
    try:
        return translation.translate(objects, now_s, duration_s)
    except ValueError as error:
        number = error.number if isinstance(error, ObjectError) else 0
        with config_files.locating(parts[number], path):
            raise
