"""The cost of API requests as the number of pods grows, compared with kube-apiserver.

usage: scripts/bench size [--peer KUBECONFIG] [--pods 3000,30000] [--seconds 4] [--alone]
                          [--api-servers 1]

For each number, with so many pods there: creates, lists of all of them and of ten by a label, and
memory. The options are those of `scripts/bench api`.
"""

from __future__ import annotations

import asyncio
import os
import tempfile
from pathlib import Path

from api_sides import Side, parser, sides
from pods import pod

from actors.seams import system_seams
from cluster.client import Client

LOADS = 3
"""The number of create loads. The median is reported."""
SELECTORS = {"equality": "chosen=yes", "in": "chosen+in+(yes,maybe)"}


class Filled:
    """A namespace whose pod count only grows."""

    def __init__(self, side: Side, seconds: float) -> None:
        self._side, self._seconds = side, seconds
        self._pods = self._loads = 0

    async def create_chosen(self) -> None:
        client = Client(self._side.config, system_seams(), "bench")
        for number in range(10):
            chosen = pod(f"chosen-{number}")
            chosen["metadata"] |= {"labels": {"chosen": "yes"}}
            await client.create("pods", chosen, self._side.namespace)
            self._pods += 1
        await client.close()

    async def measure_at(self, pods: int) -> None:
        while self._pods < pods:
            self._create("")
        for _ in range(LOADS):
            self._create(f"creates with {pods} pods")
        for name, query in (("lists", ""), ("lists at any revision", "?resourceVersion=0")):
            of = {"connections": 1, "per": self._pods}
            self._side.load(f"{name} of {pods} pods", self._seconds, "GET", f"pods{query}", **of)
        for operator, selector in SELECTORS.items():
            name, path = (
                f"selects 10 of {pods} pods by {operator}",
                f"pods?labelSelector={selector}",
            )
            self._side.load(name, self._seconds, "GET", path, connections=1)
        self._side.note_memory(f"memory with {pods} pods")

    def _create(self, figure: str) -> None:
        self._loads += 1
        made = pod(f"pod-{self._loads}-@")
        self._pods += self._side.load(figure, self._seconds, "POST", "pods", made)


async def measure(found: list[Side], sizes: list[int], seconds: float) -> None:
    for side in found:
        await side.prepare(f"size-{os.getpid()}")
        filled = Filled(side, seconds)
        await filled.create_chosen()
        for pods in sizes:
            await filled.measure_at(pods)


def main() -> None:
    options = parser((__doc__ or "").partition("usage: ")[2])
    options.add_argument("--pods", default="3000,30000")
    asked = options.parse_args()
    sizes = sorted(map(int, asked.pods.split(",")))
    with tempfile.TemporaryDirectory(prefix="rk-") as home, sides(asked, Path(home)) as found:
        asyncio.run(measure(found, sizes, asked.seconds))


if __name__ == "__main__":
    main()
