"""EgressSelectorConfiguration: sends the server's outgoing connections through HTTP proxies.

`cluster` selects connections to nodes, pods and Services. `controlplane` selects connections to
webhooks that have a URL.
"""

from __future__ import annotations

import asyncio
import dataclasses
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from actors.seams import Seams
from actors.seams.network import Network, ProtocolFactory, SystemNetwork
from actors.tls import public_context
from cluster.http.client import Url, encode_request
from cluster.http.client_connection import Connection, ConnectionLost
from cluster.machinery import config_files
from cluster.machinery.config_files import strings
from cluster.machinery.ip_families import host_port

CLUSTER, CONTROL_PLANE = "cluster", "controlplane"
KIND = "EgressSelectorConfiguration"
VERSIONS = ("apiserver.k8s.io/v1beta1", "apiserver.k8s.io/v1alpha1")
_TLS = strings("caBundle", "clientCert", "clientKey", "tlsServerName")
_TRANSPORT = {"tcp": {"url": str, "tlsConfig": _TLS}, "uds": strings("udsName")}
_SELECTION = {"name": str, "connection": {"proxyProtocol": str, "transport": _TRANSPORT}}
FIELDS = {"egressSelections": [_SELECTION]}


class Egress:
    """The seams for each kind of destination. `selected` has only those that the file names."""

    def __init__(self, seams: Seams, path: str = "", *, has_tracing: bool = False) -> None:
        """Read the configuration file, if any. Raises OSError or ValueError."""
        self.direct, self.selected = seams, dict[str, Seams]()
        if path:
            text = Path(path).read_bytes()
            document = config_files.of_kind(text, path, KIND, VERSIONS, FIELDS, closed=True)
            with config_files.locating(text, path):
                for entry in document.get("egressSelections") or ():
                    self._add(str(entry.get("name")).lower(), entry.get("connection") or {})
        self.cluster = self.selected.get(CLUSTER, seams)
        self.control_plane = self.selected.get(CONTROL_PLANE, seams)
        if has_tracing and self.control_plane is not seams:
            raise ValueError(f"{path}: traces cannot use a proxy; make {CONTROL_PLANE} Direct")

    def _add(self, name: str, connection: Mapping[str, Any]) -> None:
        if name not in (CLUSTER, CONTROL_PLANE, "etcd") or name in self.selected:
            raise ValueError(f"name: expected cluster, controlplane or etcd once, found {name!r}")
        protocol = connection.get("proxyProtocol")
        supported = ["Direct"] if name == "etcd" else ["Direct", "HTTPConnect"]
        if protocol not in supported:
            text = f"proxyProtocol {protocol} is not supported for {name}"
            raise ValueError(f"{text}; use {' or '.join(supported)}")
        self.selected[name] = self.direct
        if protocol == "HTTPConnect":
            network = _ProxyNetwork(self.direct.network, connection.get("transport") or {})
            self.selected[name] = dataclasses.replace(self.direct, network=network)


class _ProxyNetwork(SystemNetwork):
    """Opens each connection as a CONNECT tunnel. The client must send the first bytes."""

    def __init__(self, direct: Network, transport: Mapping[str, Any]) -> None:
        tcp = transport.get("tcp") or {}
        self._direct, self._socket = direct, (transport.get("uds") or {}).get("udsName")
        if bool(self._socket) == bool(tcp.get("url")):
            raise ValueError("transport: expected either tcp.url or uds.udsName")
        self._url = None if self._socket else Url.parse(tcp["url"])
        files = tcp.get("tlsConfig") or {}
        self._server_name = files.get("tlsServerName")
        self._tls: ssl.SSLContext | None = None
        if self._url and self._url.secure:
            bundle = files.get("caBundle")
            self._tls = public_context(Path(bundle).read_text(encoding="utf-8") if bundle else "")
            if files.get("clientCert"):
                self._tls.load_cert_chain(files["clientCert"], files.get("clientKey"))
        elif files:
            raise ValueError("transport: tlsConfig needs an https URL")

    async def connect(
        self,
        host: str,
        port: int,
        factory: ProtocolFactory,
        *,
        tls: ssl.SSLContext | None = None,
        server_name: str | None = None,
    ) -> tuple[asyncio.Transport, Any]:
        transport, proxy = await self._dial_proxy()
        try:
            await _open_tunnel(proxy, host_port(host, port))
            protocol = factory()
            if tls is None:
                transport.set_protocol(protocol)
            else:
                loop, name = asyncio.get_running_loop(), server_name or host
                secured = await loop.start_tls(transport, protocol, tls, server_hostname=name)
                assert secured is not None
                transport = secured
        except BaseException:
            proxy.close()
            raise
        protocol.connection_made(transport)
        return transport, protocol

    async def _dial_proxy(self) -> tuple[asyncio.Transport, Connection]:
        if self._url is None:
            return await asyncio.get_running_loop().create_unix_connection(Connection, self._socket)
        return await self._direct.connect(
            self._url.host, self._url.port, Connection, tls=self._tls, server_name=self._server_name
        )


async def _open_tunnel(proxy: Connection, address: str) -> None:
    try:
        proxy.send(encode_request("CONNECT", address, address))
        status, _ = await proxy.head()
    except (ConnectionLost, ValueError) as error:
        raise OSError(f"failed to reach {address} through the egress proxy: {error}") from error
    if status != 200:
        raise OSError(f"the egress proxy returned {status} for {address}")
