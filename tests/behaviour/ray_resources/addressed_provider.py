"""Ray's fake multi-node provider, with an IP address for each node, as real hosts have."""

from __future__ import annotations

from functools import partial
from typing import Any
from unittest import mock

from ray._private import parameter
from ray.autoscaler._private.fake_multi_node.node_provider import FakeMultiNodeProvider


class AddressedProvider(FakeMultiNodeProvider):
    def _create_node_with_resources_and_labels(self, *arguments: Any) -> None:
        with self.lock:
            address = f"10.78.0.{2 + self._next_node_id % 4}"
            addressed = partial(parameter.RayParams, node_ip_address=address)
            with mock.patch.object(parameter, "RayParams", addressed):
                super()._create_node_with_resources_and_labels(*arguments)
