"""The source of randomness. Each component has its own generator, so a seed reproduces its run."""

from __future__ import annotations

import random

Randomness = random.Random
"""The interface is `random.Random`: `random`, `uniform`, `choice`, `randbytes`, `shuffle`, ..."""


def system_randomness() -> Randomness:
    """Return the operating system's random generator, which is safe for keys, tokens and UIDs."""
    return random.SystemRandom()


def seeded_randomness(seed: int | str) -> Randomness:
    """Return a generator that depends only on the seed, and not on PYTHONHASHSEED."""
    return random.Random(str(seed))
