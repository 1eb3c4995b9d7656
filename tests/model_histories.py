"""Generates histories of concurrent clients on a correct in-memory database."""

from __future__ import annotations

import itertools
import random
from collections import defaultdict
from typing import Any

from cluster.lab.agent.generators import GENERATORS
from cluster.lab.agent.sessions import Completion
from cluster.lab.verify.consistency.operations import Operation


class Database:
    def __init__(self) -> None:
        self._registers: dict[str, int] = {}
        self._lists: dict[str, list[int]] = defaultdict(list)

    def add(self, key: str, element: int) -> None:
        self._lists[key].append(element)

    def members(self, key: str) -> list[int]:
        return [*self._lists[key]]

    def read(self, key: str) -> int | None:
        return self._registers.get(key)

    def write(self, key: str, value: int) -> None:
        self._registers[key] = value

    def cas(self, key: str, old: int, new: int) -> bool:
        if self.read(key) == old:
            self.write(key, new)
        return self.read(key) == new

    def transact(self, steps: list[Any]) -> list[Any]:
        return [self.members(k) if f == "read" else self.add(k, v) for f, k, v in steps]


def generate(
    kind: str, count: int, seed: int = 0, clients: int = 10, keys: int = 3, errors: float = 0.05
) -> list[Operation]:
    """Return operations of which number N takes effect at second N, or possibly not at all."""
    rng, database, history = random.Random(seed), Database(), list[Operation]()

    def call(function: str, *arguments: Any) -> Completion:
        now = len(history)
        outcome: Any = rng.choice(["failed", "unknown"]) if rng.random() < errors else "ok"
        takes_effect = outcome == "ok" or (outcome == "unknown" and rng.random() < 0.5)
        result = getattr(database, function)(*arguments) if takes_effect else None
        invoked_s = now - rng.uniform(0, clients / 2)
        returned_s = now + rng.uniform(0, clients / 2) if outcome == "ok" else invoked_s
        completion = Completion("ok", result) if outcome == "ok" else Completion(outcome, None, "e")
        times_s = invoked_s, returned_s
        history.append(Operation(now % clients, function, arguments, *times_s, *completion))
        return completion

    settings = {"seed": seed, "keys": keys, "operations_per_s": 1}
    generator = GENERATORS[kind](settings, 0, itertools.count(1), call)
    for second in range(count):
        generator.step(second)
    if kind == "set":
        errors = 0
        generator.probe()
    return history
