"""Forwards host ports to the nodes, for `raykube up --publish`.

If the cluster runs as root, the `PublishedPorts` component does the forwarding. In a rootless
cluster, a process outside the namespaces applies the same rules (see
`cluster.rootless.forwarding`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from actors.component import Config, Health
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.compose.node_options import ALL_ADDRESSES, PortMapping
from cluster.machinery.endpoints import Backend
from cluster.proxy import machine_addresses
from cluster.proxy.rules import Frontend, Rule
from cluster.proxy.userspace import UserspaceProxy

_REFRESH_S = 2.0


def rules(
    mappings: Iterable[PortMapping],
    nodes: Mapping[str, str],
    host_addresses: Sequence[str] | None = None,
) -> dict[Frontend, Rule]:
    """Return the forwarding rules. `nodes` maps node names to addresses.

    A TCP connection tries each node until one accepts, so a host port is found on whichever node
    runs its pod. UDP traffic always goes to the first node.

    Pass `host_addresses` if the forwarder runs in the same network namespace as the nodes. Each
    address is then bound separately, because a wildcard listener would accept the forwarder's own
    connections.
    """
    found = {}
    for mapping in mappings:
        addresses = [address for name, address in nodes.items() if mapping.node in ("", name)]
        addresses = addresses[:1] if mapping.protocol == "UDP" else [*dict.fromkeys(addresses)]
        backends = tuple(Backend(address, mapping.node_port) for address in addresses)
        hosts: Sequence[str] = [mapping.address]
        if host_addresses is not None:
            hosts = host_addresses if mapping.address == ALL_ADDRESSES else hosts
            hosts = [host for host in hosts if Backend(host, mapping.host_port) not in backends]
        for host in hosts:
            rule = Rule(f"published port {mapping.host_port}", backends, shared=False)
            found[Frontend(host, mapping.host_port, mapping.protocol)] = rule
    return found


class PublishedPorts:
    address = None

    def __init__(self) -> None:
        self._tasks = Tasks()
        self._proxy: UserspaceProxy | None = None
        self._problem = "starting"

    async def start(self, seams: Seams, config: Config) -> None:
        mappings = [PortMapping(**each) for each in config["mappings"]]
        # With translated addresses, these ports are reached at a node's gateway address.
        privileged = [each for each in mappings if each.protocol == "TCP" and each.node_port < 1024]
        proxy = self._proxy = UserspaceProxy(seams)

        async def serve() -> None:
            while True:  # The host's addresses change, and a port in use may become free.
                desired = rules(mappings, config["nodes"], machine_addresses.table())
                if gateways := config.get("gateways"):
                    desired |= rules(privileged, gateways, machine_addresses.table())
                self._problem = "; ".join(
                    f"failed to listen on {frontend.host}:{frontend.port}: {error.strerror}"
                    for frontend, error in (await proxy.apply(desired)).items()
                )
                await seams.clock.sleep(_REFRESH_S)

        self._tasks.keep("published ports", serve)

    async def stop(self) -> None:
        await self._tasks.stop()
        if self._proxy is not None:
            await self._proxy.stop()

    async def health(self) -> Health:
        return Health(not self._problem, self._problem)
