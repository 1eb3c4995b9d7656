"""The UIDs of new objects."""

from __future__ import annotations

import random
import uuid
from dataclasses import replace

import pytest

from actors.seams import system_seams
from cluster.storage.generated_names import new_uid


@pytest.mark.parametrize("seed", [1])
def test_a_uid_is_the_version_4_uuid_of_its_random_bits(seed: int) -> None:
    seams, bits = replace(system_seams(), randomness=random.Random(seed)), random.Random(seed)
    for _ in range(500):
        assert new_uid(seams) == str(uuid.UUID(int=bits.getrandbits(128), version=4))
