"""Relays a local port to a Service's pods through the API server, for a host without a node."""

from __future__ import annotations

import contextlib
import os
import random
import threading

from cluster.client import Client, ClientConfig, port_forward
from cluster.handle.session import Connection
from cluster.machinery import endpoints, meta
from cluster.machinery.meta import Object

_lock = threading.Lock()
_connections: dict[tuple[int, ClientConfig], Connection] = {}
_addresses: dict[tuple[Connection, str, str], tuple[str, int]] = {}
_listeners = contextlib.AsyncExitStack()
"""A relay lasts as long as its process, because the caller may keep only the address."""


def open_relay(config: ClientConfig, service: Object, port: Object) -> tuple[str, int]:
    """Return the address of this process's relay for a Service's TCP port. This blocks."""

    async def listen(client: Client) -> tuple[str, int]:
        serving = port_forward.serve_any(client, lambda: _ready_pod(client, service, port), 0)
        return await _listeners.enter_async_context(serving)

    with _lock:
        if (connection := _connections.get((os.getpid(), config))) is None:
            connection = _connections[os.getpid(), config] = Connection(config)
        key = connection, meta.key(service), port.get("name", "")
        if key not in _addresses:
            _addresses[key] = connection.submit(listen).result()
        return _addresses[key]


async def slices_of(client: Client, service: Object) -> list[Object]:
    selector = f"kubernetes.io/service-name={meta.name(service)}"
    page = await client.list("endpointslices", meta.namespace(service), label_selector=selector)
    return list(page["items"])


async def _ready_pod(client: Client, service: Object, port: Object) -> port_forward.Target:
    targets = [
        port_forward.Target(endpoint["targetRef"]["name"], meta.namespace(service), backend.port)
        for endpoint, backend in endpoints.of_port(port, await slices_of(client, service))
        if endpoints.is_ready(endpoint) and (endpoint.get("targetRef") or {}).get("kind") == "Pod"
    ]
    if not targets:
        raise LookupError(f"Service {meta.key(service)} has no ready pod")
    return random.choice(targets)
