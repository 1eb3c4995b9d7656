"""Runs plain objects as Ray actors on chosen hosts. They exit when the driver disconnects."""

from __future__ import annotations

from typing import Any

import ray
from ray.exceptions import RayError
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from actors.errors import HostUnavailable
from actors.hosts import ray_connection, ray_shipping
from actors.placement import Machine
from actors.tasks import wait_for

CALL_S = 120.0


class Worker:
    def __init__(self, host: Machine, kind: type, *arguments: object) -> None:
        self.address = host.address
        strategy = NodeAffinitySchedulingStrategy(host.node_id, soft=False)
        options = {"num_cpus": 0, "scheduling_strategy": strategy}
        remote: Any = ray.remote(kind).options(**options, **ray_shipping.options_for_any([host]))
        self._actor = remote.remote(*arguments)

    async def call(self, *arguments: object) -> Any:
        """Return the result of the object's method `call`. Raises HostUnavailable."""
        try:
            return await wait_for(self._actor.call.remote(*arguments), CALL_S)
        except (RayError, TimeoutError) as error:
            cause = ray_connection.summary(error)
            raise HostUnavailable(f"the worker on {self.address} failed: {cause}") from None
