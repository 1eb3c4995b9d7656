"""Assigns real loopback addresses to destinations, for UDP and for programs outside pods."""

from __future__ import annotations

import resource
from pathlib import Path

from actors import state_files
from cluster.proxy.rules import Frontend
from cluster.translation.addresses import NodeMap

ALIASES_MAX = 4096
"""The limit for each protocol. The alias that was requested least recently is removed."""


class Aliases:
    """The aliases are saved, so that they stay valid when the node's actor restarts."""

    def __init__(self, data_dir: str, node: NodeMap) -> None:
        self._path, self._node = Path(data_dir, "aliases.json"), node
        # The file is not synced, because no client of an alias survives a crash of the host.
        saved = state_files.read_disposable_json(self._path, list) or []
        self._numbers: dict[Frontend, int] = {Frontend(*target): number for target, number in saved}

    def items(self) -> list[tuple[Frontend, Frontend]]:
        return [(target, self._alias(target)) for target in self._numbers]

    def find(self, target: Frontend) -> Frontend | None:
        if target not in self._numbers:
            return None
        self._numbers[target] = self._numbers.pop(target)
        return self._alias(target)

    def add(self, target: Frontend) -> Frontend:
        """Assign a new address, which no removed alias has had. Raises OSError."""
        numbers = self._numbers | {target: 1 + max(self._numbers.values(), default=0)}
        of_protocol = [each for each in numbers if each.protocol == target.protocol]
        if len(of_protocol) > min(ALIASES_MAX, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 8):
            del numbers[of_protocol[0]]
        state_files.write_disposable_json(self._path, [*numbers.items()])
        self._numbers = numbers
        return self._alias(target)

    def _alias(self, target: Frontend) -> Frontend:
        return Frontend(*self._node.alias(self._numbers[target]), target.protocol)
