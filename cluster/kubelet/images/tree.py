"""The tree along which an image spreads, so that no node uploads it to all others.

A node that has an image, or is fetching it, accepts a few children. It refers further nodes to
those children, so a node finds its parent with a number of requests that grows logarithmically.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

CHILDREN_MAX = 3
REMEMBERED_S = 600.0
"""How long a child counts. Afterwards it may have been removed, or have deleted the image."""


@dataclass(frozen=True)
class Adoption:
    """A node's response to a request to become its child."""

    is_accepted: bool
    children: Sequence[str] = ()
    """The nodes to ask next, after a refusal."""


class Children:
    """The nodes that fetch images from this node."""

    def __init__(self) -> None:
        self._adopted_s: dict[tuple[str, str], float] = {}
        """By image and node."""

    def adopt(self, image: str, node: str, now_s: float) -> Adoption:
        self._adopted_s = {
            key: since_s
            for key, since_s in self._adopted_s.items()
            if now_s - since_s < REMEMBERED_S
        }
        others = [child for each, child in self._adopted_s if each == image and child != node]
        if len(others) >= CHILDREN_MAX:
            return Adoption(False, others)
        self._adopted_s[image, node] = now_s
        return Adoption(True)
