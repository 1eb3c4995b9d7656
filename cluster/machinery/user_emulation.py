"""The annotation with which a pod chooses how far a node with a single ID emulates its users."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

ANNOTATION = "raykube.dev/emulate-users"
REMEDY = 'use "true", "false" or "full"'


class UserEmulation(StrEnum):
    OFF = "false"
    DEFAULT = "true"
    """Paths show the emulated owners, but open files do not, so that reading files is fast."""
    FULL = "full"


def of(annotations: Mapping[str, str]) -> UserEmulation:
    """Return a pod's choice. Raises ValueError."""
    value = annotations.get(ANNOTATION, UserEmulation.DEFAULT)
    try:
        return UserEmulation(value)
    except ValueError:
        raise ValueError(f"the annotation {ANNOTATION} is {value[:50]!r}: {REMEDY}") from None
