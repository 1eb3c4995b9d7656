"""Generates UIDs and the random suffixes for `generateName`."""

from __future__ import annotations

import uuid

from actors.seams import Seams
from cluster.machinery.meta import SUFFIX_LETTERS


def name_suffix(seams: Seams) -> str:
    """Return five random characters.

    They are derived from a single random number, because each random number costs a system call.
    """
    base = len(SUFFIX_LETTERS)
    drawn, suffix = seams.randomness.randrange(base**5), ""
    for _ in range(5):
        drawn, letter = divmod(drawn, base)
        suffix += SUFFIX_LETTERS[letter]
    return suffix


def new_uid(seams: Seams) -> str:
    return str(uuid.UUID(int=seams.randomness.getrandbits(128), version=4))
