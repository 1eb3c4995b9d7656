"""Executes the actions whose targets are pods."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from actors.errors import ActorError
from actors.injection import Evidence
from actors.seams import Randomness
from cluster.chaos import targets
from cluster.chaos.injector import Injector, NoTarget
from cluster.chaos.selection import Selection, external_addresses
from cluster.client import Client
from cluster.client.pods import evict
from cluster.machinery import ip_families
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

OF_CONTAINERS = {
    "KillContainer": "container-kill", "FailPod": "pod-failure", "Pause": "pod-pause",
    "CPU": "pod-cpu", "Memory": "pod-memory", "Clock": "pod-clock", "IO": "pod-io",
}  # fmt: skip
"""The actions that a kubelet executes for each pod: see `cluster.kubelet.faults`."""
OF_TRAFFIC = ("Partition", "Network", "DNS", "HTTP")
Pods = Mapping[str, Object]


class PodActions:
    """Injects one occurrence of a fault into pods.

    Its methods raise ActorError, ApiError or ClientError.
    """

    def __init__(
        self, injector: Injector, client: Client, selection: Selection, randomness: Randomness
    ) -> None:
        self._injector, self._fault = injector, injector.fault
        self._client, self._selection, self._randomness = client, selection, randomness

    async def candidates(self) -> Pods:
        found = await self._selection.pods(self._fault.target)
        if self._fault.action not in OF_TRAFFIC:
            return found
        if found and not _with_own_network(found):
            raise NoTarget("every matching pod uses the host's network or has no address yet")
        return _with_own_network(found)

    async def apply(self, pods: Pods) -> None:
        action = self._fault.action
        if action in ("DeletePod", "EvictPod"):
            for name, pod in {} if self._injector.dry_run else pods.items():
                await self._remove(name, pod)
                self._injector.hit(name)
        elif action in OF_CONTAINERS or action == "HTTP":
            for name, pod in pods.items():
                await self._inject_into(name, pod)
                self._injector.hit(name)
        elif action == "DNS":
            await self._inject_dns(pods)
        else:
            await self._inject_links(pods)

    async def _remove(self, name: str, pod: Object) -> None:
        metadata = pod["metadata"]
        where = metadata["name"], metadata["namespace"]
        try:
            if self._fault.action == "EvictPod":
                await evict(self._client, *where)
            else:
                grace_s = self._fault.settings.get("grace_period_s")
                await self._client.delete(
                    "pods", *where, grace_period_s=grace_s, uid=metadata["uid"]
                )
        except ApiError as error:
            if error.code != 429 or "disruption budget" not in str(error):
                raise
            return self._injector.observed(name, {"evictions refused by a disruption budget": 1})

        async def observer() -> Mapping[str, Evidence]:
            now = (await self._client.find("pods", *where) or {"metadata": {}})["metadata"]
            is_deleted = now.get("uid") != metadata["uid"] or "deletionTimestamp" in now
            return {name: {"pods deleted": int(is_deleted)}}

        return self._injector.observe(observer)

    async def _inject_into(self, name: str, pod: Object) -> None:
        selector, node = self._fault.target.pods, self._node(name, pod)
        assert selector is not None
        identity = {key: pod["metadata"][key] for key in ("namespace", "name", "uid")}
        if self._fault.action == "HTTP":
            addresses = _addresses([pod])
            await self._injector.inject(node, "pod-http", name, pod=identity, addresses=addresses)
        else:
            fault, containers = OF_CONTAINERS[self._fault.action], [*selector.containers]
            if selector.first_container and not containers:
                containers = [pod["spec"]["containers"][0]["name"]]
            await self._injector.inject(node, fault, name, pod=identity, containers=containers)

    async def _inject_dns(self, pods: Pods) -> None:
        """Inject a DNS fault into every node, because the DNS servers on one host share an
        address.
        """
        own = {self._node(name, pod) for name, pod in pods.items()}
        picture = self._injector.components.picture()
        running = {n for n, entry in picture.items() if entry["kind"] == "node" and entry["pid"]}
        for node in sorted(own | running):
            await self._injector.inject(node, "dns", node, clients=_addresses(pods.values()))
        self._injector.hit(*pods)

    async def _inject_links(self, pods: Pods) -> None:
        peers = await self._peers(pods)
        by_node: dict[str, dict[str, Object]] = {}
        for name, pod in pods.items():
            by_node.setdefault(self._node(name, pod), {})[name] = pod
        for node, there in by_node.items():
            addresses = _addresses(there.values())
            await self._injector.inject(node, "pod-links", node, pods=addresses, peers=peers)
            self._injector.hit(*there)

    async def _peers(self, pods: Pods) -> list[str]:
        if (to := self._fault.to) is None:
            return []
        found = _with_own_network(await self._selection.pods(to)) if to.of_pods else {}
        if len(pods) == 1:  # A pod has no link to itself, so it would be a useless choice.
            own = _addresses(pods.values())
            found = {name: pod for name, pod in found.items() if _addresses([pod]) != own} or found
        chosen = targets.choose([*found], to, self._randomness)
        if to.of_pods and not chosen:
            raise NoTarget("its `to` matches no pod with a network of its own")
        return [
            *_addresses(found[n] for n in sorted(chosen)),
            *await external_addresses(to.external),
        ]

    def _node(self, name: str, pod: Object) -> str:
        node: str = pod["spec"].get("nodeName", "")
        if not node:
            raise ActorError(f"pod {name} is not on a node yet")
        if (picture := self._injector.components.picture()) and node not in picture:
            raise ActorError(f"pod {name} is on the simulated node {node}, where no process runs")
        return node


def _with_own_network(pods: Pods) -> dict[str, Object]:
    return {n: p for n, p in pods.items() if not p["spec"].get("hostNetwork") and _addresses([p])}


def _addresses(pods: Iterable[Object]) -> list[str]:
    found = (ip_families.of_pod(pod, family) for pod in pods for family in ip_families.BOTH)
    return [*filter(None, found)]
