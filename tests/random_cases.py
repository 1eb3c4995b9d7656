"""Seeds for property tests. RAYKUBE_CASES sets their number, and RAYKUBE_SEED the first seed."""

from __future__ import annotations

import os
import random
from collections.abc import Iterator

# Drawn once, so that the seed that a test prints is also the seed that its helpers use.
_RANDOM_SEED = random.randrange(1 << 30)


def first_seed() -> int:
    """Return RAYKUBE_SEED, or else a random seed. Without --all, conftest.py sets the variable."""
    return int(os.environ.get("RAYKUBE_SEED") or _RANDOM_SEED)


def cases(default: int) -> Iterator[random.Random]:
    """Yield one generator per case. Pytest shows the printed seeds if the test fails."""
    first = first_seed()
    for seed in range(first, first + int(os.environ.get("RAYKUBE_CASES", default))):
        print(f"RAYKUBE_SEED={seed} RAYKUBE_CASES=1", flush=True)
        yield random.Random(seed)
