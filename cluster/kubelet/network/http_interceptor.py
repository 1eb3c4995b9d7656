"""Redirects a pod's inbound and outbound traffic on one TCP port to a proxy in the kubelet.

The rules and sockets are in the pod's network namespace. The node sees the same packets as before,
so Services and NetworkPolicies work as usual, and a later pod with the same address is not
affected.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
from collections.abc import Sequence
from functools import partial
from ipaddress import ip_address

import h11

from actors.seams import Randomness
from actors.tasks import Tasks
from cluster.engine.sandboxes import namespaces
from cluster.engine.sandboxes.pod_networks import LINK
from cluster.engine.system import linux
from cluster.kubelet.network.http_relay import Relay, Side
from cluster.kubelet.network.http_rules import HttpRule
from cluster.netfilter import tcp_sockets
from cluster.netfilter.owned_table import OwnedTable
from cluster.netfilter.tcp_sockets import Connection

log = logging.getLogger(__name__)

CONNECTIONS_MAX = 1000
"""Further clients wait in the listen backlog."""
DRAIN_S = 2.0
"""At the end of the fault, requests in progress have this long to finish."""
_OWN_MARK = 0x524D0000
"""Marks the proxy's own connections, which must not be redirected again."""
_SO_ORIGINAL_DST = 80
_RETRY_S = 0.1


def table_content(port: int, proxy_port: int) -> str:
    """Return the nftables chains that redirect `port` to the proxy.

    The chain `keep` keeps NAT active after the redirects are removed, while the proxy drains its
    connections.
    """
    redirect = f"tcp dport {port} meta mark != {_OWN_MARK:#x} redirect to :{proxy_port}"
    nat = "type nat hook {} priority -150;"
    return (
        f'chain inbound {{ {nat.format("prerouting")} iifname "{LINK}" {redirect}; }}; '
        f'chain outbound {{ {nat.format("output")} oifname "{LINK}" {redirect}; }}; '
        "chain keep { ct state new accept; };"
    )


class Interceptor:
    """Intercepts HTTP traffic on `port` in the network namespace at `path`.

    The caller adds and removes faults by modifying `rules`.
    """

    def __init__(
        self, path: str, addresses: Sequence[str], port: int, randomness: Randomness
    ) -> None:
        self.path, self._port, self._randomness = path, port, randomness
        self._addresses = {ip_address(each) for each in addresses}
        self.rules: dict[HttpRule, asyncio.Event] = {}
        self._tasks = Tasks()
        self._relays: dict[asyncio.Task[None], Relay | None] = {}

    async def start(self) -> None:
        """Start redirecting traffic. On failure, undo any changes and raise OSError."""
        await namespaces.apart(self._set_up)
        self._tasks.keep("HTTP fault listener", self._accept, self.path)

    def _set_up(self) -> None:
        linux.setns(self.path)
        is_dual = any(each.version == 6 for each in self._addresses)
        family = socket.AF_INET6 if is_dual else socket.AF_INET
        with contextlib.ExitStack() as undo:
            self._listener = undo.enter_context(
                socket.create_server(("", 0), family=family, backlog=4096, dualstack_ipv6=is_dual)
            )
            self._listener.setblocking(False)
            content = table_content(self._port, self._listener.getsockname()[1])
            self._table = OwnedTable(f"raykube-http-{self._port}", content)
            undo.callback(self._table.close)
            tcp_sockets.reset(self._would_escape)
            undo.pop_all()

    def _would_escape(self, connection: Connection) -> bool:
        remote = ip_address(connection.remote_address)
        is_local = remote.is_loopback or remote in self._addresses
        return self._port in (connection.local_port, connection.remote_port) and not is_local

    async def stop(self) -> None:
        """Stop redirecting, let the requests in progress finish, and remove everything."""
        flush = (f"flush chain inet {self._table.name} {each}" for each in ("inbound", "outbound"))
        try:
            await asyncio.to_thread(self._table.run, "; ".join(flush))
            await asyncio.sleep(_RETRY_S)  # Connections that were just redirected are accepted.
            for task, relay in self._relays.items():
                if relay is not None and relay.is_idle:
                    task.cancel()
            if self._relays:
                await asyncio.wait([*self._relays], timeout=DRAIN_S)
        except OSError as error:
            log.warning("failed to drain the connections of an HTTP fault: %s", error)
        finally:
            await self._tasks.stop()
            self._listener.close()
            await asyncio.to_thread(self._table.close)

    async def _accept(self) -> None:
        while True:
            while len(self._relays) >= CONNECTIONS_MAX:
                await asyncio.wait([*self._relays], return_when=asyncio.FIRST_COMPLETED)
            with contextlib.suppress(ConnectionAbortedError):
                client, _ = await asyncio.get_running_loop().sock_accept(self._listener)
                task = self._tasks.run("HTTP fault connection", self._serve(client), self.path)
                self._relays[task] = None
                task.add_done_callback(self._relays.pop)

    async def _serve(self, accepted: socket.socket) -> None:
        sides: list[Side] = []
        relay, is_complete = None, False
        try:
            sides.append(Side(await asyncio.open_connection(sock=accepted), h11.SERVER))
            sides.append(Side(await self._connect(*_original_destination(accepted)), h11.CLIENT))
            relay = Relay(sides[0], sides[1], self.rules, self._randomness)
            if (task := asyncio.current_task()) is not None:
                self._relays[task] = relay
            await relay.run()
            for side in sides:
                side.writer.close()
                await side.writer.wait_closed()
            is_complete = True
        except (OSError, h11.ProtocolError) as error:
            log.debug("resetting an intercepted connection to port %d: %s", self._port, error)
        finally:
            for side in sides:
                if is_complete or (relay is not None and relay.is_idle):
                    side.writer.close()
                else:
                    side.reset()

    async def _connect(
        self, host: str, port: int
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if port != self._port:
            raise ConnectionRefusedError("the client connected to the proxy's own port")
        server = await namespaces.apart(partial(self._socket, host))
        try:
            await asyncio.get_running_loop().sock_connect(server, (host, port))
        except BaseException:
            server.close()
            raise
        return await asyncio.open_connection(sock=server)

    def _socket(self, host: str) -> socket.socket:
        linux.setns(self.path)
        made = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        made.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, _OWN_MARK)
        made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        made.setblocking(False)
        return made


def _original_destination(accepted: socket.socket) -> tuple[str, int]:
    """Return the address and port that the client connected to. Raises OSError."""
    accepted.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if "." in accepted.getsockname()[0]:
        found = accepted.getsockopt(socket.IPPROTO_IP, _SO_ORIGINAL_DST, 16)
        return str(ip_address(found[4:8])), int.from_bytes(found[2:4])
    found = accepted.getsockopt(socket.IPPROTO_IPV6, _SO_ORIGINAL_DST, 28)
    return str(ip_address(found[8:24])), int.from_bytes(found[2:4])
