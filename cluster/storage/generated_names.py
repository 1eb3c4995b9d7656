"""Generates UIDs and the random suffixes for `generateName`."""

from __future__ import annotations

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
    """Return a version 4 UUID, in less than half the time that `uuid.UUID` takes."""
    text = seams.randomness.randbytes(16)[::-1].hex()
    variant = "89ab"[int(text[16], 16) % 4]
    return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-{variant}{text[17:20]}-{text[20:]}"
