"""Restricts the paths that a process may write to, without needing any privileges."""

from __future__ import annotations

import os
import struct
from collections.abc import Iterable

from cluster.engine.system import linux

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_GET_VERSION, _PATH_BENEATH = 1, 1
_WRITE_FILE, _CHANGE_DIRECTORY, _TRUNCATE = 0x2, 0x3FF0, 0x4000


def is_available() -> bool:
    """Check for version 2 (Linux 5.19). Version 1 forbids moving files between directories."""
    return _version() >= 2


def _version() -> int:
    try:
        return linux.syscall(_CREATE_RULESET, None, 0, _GET_VERSION)
    except OSError:
        return 0


def create_ruleset(writable: Iterable[str]) -> int:
    """Return the descriptor of a ruleset that allows writes only at or below the given paths."""
    on_files = _WRITE_FILE | (_TRUNCATE if _version() >= 3 else 0)
    on_directories = on_files | _CHANGE_DIRECTORY
    ruleset = linux.syscall(_CREATE_RULESET, struct.pack("Q", on_directories), 8, 0)
    for path in writable:
        descriptor = os.open(path, os.O_PATH)
        rule = struct.pack("=Qi", on_directories if os.path.isdir(path) else on_files, descriptor)
        linux.syscall(_ADD_RULE, ruleset, _PATH_BENEATH, rule, 0)
        os.close(descriptor)
    return ruleset


def enforce(ruleset: int) -> None:
    """Apply a ruleset to this process and its future children. This needs no_new_privs."""
    linux.syscall(_RESTRICT_SELF, ruleset, 0)
