"""A node provider for Ray's autoscaler, whose instances are files that a test turns into hosts."""

from __future__ import annotations

import secrets
from pathlib import Path
from typing import Any

from ray.autoscaler.node_provider import NodeProvider

_HEAD_TAGS = {"ray-node-type": "head", "ray-user-node-type": "head"}


class Provider(NodeProvider):
    def __init__(self, provider_config: dict[str, Any], cluster_name: str) -> None:
        super().__init__(provider_config, cluster_name)
        self._directory = Path(provider_config["instances"])
        self._tags = {"head": dict(_HEAD_TAGS)}

    def non_terminated_nodes(self, _filters: dict[str, str]) -> list[str]:
        return ["head", *(path.name for path in self._directory.iterdir())]

    def is_running(self, node_id: str) -> bool:
        return node_id in self.non_terminated_nodes({})

    def node_tags(self, node_id: str) -> dict[str, str]:
        return self._tags[node_id]

    def create_node(self, _config: dict[str, Any], tags: dict[str, str], count: int) -> None:
        for _ in range(count):
            node_id = secrets.token_hex(4)
            self._tags[node_id] = dict(tags)
            (self._directory / node_id).touch()

    def terminate_node(self, node_id: str) -> None:
        (self._directory / node_id).unlink(missing_ok=True)
