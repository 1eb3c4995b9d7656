"""The randomness seam: one generator per component, so a seed replays its choices."""

from __future__ import annotations

import random

Randomness = random.Random
"""The interface is `random.Random`: `random`, `uniform`, `choice`, `randbytes`, `shuffle`, ..."""


def system_randomness() -> Randomness:
    """Return the operating system's generator, which also suits keys, tokens and UIDs."""
    return random.SystemRandom()


def seeded_randomness(seed: int | str) -> Randomness:
    """Return a generator that depends only on the seed, and not on PYTHONHASHSEED."""
    return random.Random(str(seed))
