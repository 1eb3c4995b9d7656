"""A priority queue of keys that supports removal."""

from __future__ import annotations

import heapq
import itertools
from typing import Any

_SPARE = 64


class Ordered:
    """A heap with lazy deletion: removed entries stay in it and are skipped."""

    def __init__(self) -> None:
        self._heap: list[tuple[Any, int, str]] = []
        self._current: dict[str, int] = {}
        self._numbers = itertools.count()

    def __len__(self) -> int:
        return len(self._current)

    def __contains__(self, key: str) -> bool:
        return key in self._current

    def put(self, key: str, order: Any) -> None:
        """Add a key, or change its position if it is present."""
        if len(self._heap) > 2 * len(self._current) + _SPARE:
            self._heap = [each for each in self._heap if self._current.get(each[2]) == each[1]]
            heapq.heapify(self._heap)
        number = self._current[key] = next(self._numbers)
        heapq.heappush(self._heap, (order, number, key))

    def discard(self, key: str) -> bool:
        return self._current.pop(key, None) is not None

    def take_first(self) -> str | None:
        while self._heap:
            _, number, key = heapq.heappop(self._heap)
            if self._current.get(key) == number:
                del self._current[key]
                return key
        return None
