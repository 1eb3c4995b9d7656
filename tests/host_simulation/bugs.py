"""Deliberate bugs, each with the scenario that must detect it and a part of the violation."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from actors.errors import HostUnavailable
from campaigns.patching import Patch, replace
from cluster.cloud.controllers.instances import without_taint
from cluster.cloud.providers.ray.autoscaler import RayAutoscaler
from cluster.cloud.providers.ray.draining import HostDrains
from cluster.kubelet.allocation.reservations import Reservations
from cluster.machinery import meta
from cluster.machinery.node_matching import TO_BE_DELETED
from host_simulation.ray_cluster import SimulatedHosts

Method = Callable[..., Awaitable[Any]]


class Bug(NamedTuple):
    patch: Patch
    scenario: str
    violation: str


def _skip(_original: Method) -> Method:
    async def do_nothing(*_arguments: Any) -> None:
        pass

    return do_nothing


def _write_without_version(_original: Method) -> Method:
    async def write_taint(self: RayAutoscaler, name: str, *, is_tainted: bool) -> None:
        taints = without_taint(await self.client.get("nodes", name), TO_BE_DELETED)
        if is_tainted:
            taints.append({"key": TO_BE_DELETED, "effect": "NoSchedule"})
        await self.client.patch("nodes", name, {"spec": {"taints": taints}})

    return write_taint


def _forget_after_failure(original: Method) -> Method:
    async def finish_removal(self: RayAutoscaler, node: Any, **options: bool) -> None:
        with contextlib.suppress(HostUnavailable):
            await original(self, node, **options)
        await self._forget(meta.name(node))

    return finish_removal


def _ignore_failure(original: Method) -> Method:
    async def finish_removal(self: RayAutoscaler, node: Any, **options: bool) -> None:
        await original(self, node, **options)
        hosts: SimulatedHosts = self._hosts
        await hosts.release_all(self._growth.spec.name, meta.name(node))

    return finish_removal


def _return_everything(_original: Any) -> Any:
    return Reservations._pooled


PLANTED = {
    "a taint stays after a failed removal": Bug(
        replace(RayAutoscaler, "_open", _skip), "failed_list", "has the taints"
    ),
    "a taint is written without a precondition": Bug(
        replace(RayAutoscaler, "_write_taint", _write_without_version),
        "concurrent_taint",
        "was erased",
    ),
    "a failed release is not repeated": Bug(
        replace(RayAutoscaler, "_finish_removal", _forget_after_failure),
        "failed_release",
        "is left",
    ),
    "resources are released under running pods": Bug(
        replace(RayAutoscaler, "_finish_removal", _ignore_failure), "failed_cleanup", "but reserve"
    ),
    "a drain evicts no pod": Bug(replace(HostDrains, "_evict", _skip), "drained_host", "still run"),
    "claimed resources count as surplus": Bug(
        replace(Reservations, "_surplus", _return_everything), "drained_host", "but reserve"
    ),
}
