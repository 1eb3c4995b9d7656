"""Finds mistakes in the annotation that controls emulated users. This module performs no I/O."""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Mapping

from cluster.apiserver.admission.host_warnings.gaps import Gap
from cluster.machinery import user_emulation
from cluster.machinery.user_emulation import ANNOTATION

_SIMILARITY_MIN = 0.85


def check(annotations: Mapping[str, str]) -> Iterator[Gap]:
    """Check the annotations of a pod or a template."""
    for key in annotations:
        if key != ANNOTATION and _is_misspelled(key):
            yield Gap(f"annotations[{key}]", "this annotation has no effect", f"use {ANNOTATION}")
    try:
        user_emulation.of(annotations)
    except ValueError:
        problem = "the process runtime starts no container with this value"
        yield Gap(f"annotations[{ANNOTATION}]", problem, user_emulation.REMEDY)


def check_change(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[Gap]:
    """Check the new annotations of a pod that exists already."""
    if old.get(ANNOTATION) != new.get(ANNOTATION):
        problem = "running containers keep their emulation of users"
        yield Gap(f"annotations[{ANNOTATION}]", problem, "recreate the pod with the annotation")


def _is_misspelled(key: str) -> bool:
    if "emul" not in key.lower():  # The comparison is too slow for every annotation of every pod.
        return False
    return bool(difflib.get_close_matches(key.lower(), [ANNOTATION], cutoff=_SIMILARITY_MIN))
