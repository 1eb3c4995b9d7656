"""Passes a pod to another process as plain data, which includes the handle's credentials."""

from __future__ import annotations

import weakref
from dataclasses import asdict
from pathlib import Path
from typing import Any, TypedDict

from cluster.client import ClientConfig
from cluster.handle.pod_tracking import TrackedPod
from cluster.handle.session import BlockingSession, Connection, Session
from cluster.machinery.meta import Object

_connections = weakref.WeakValueDictionary[ClientConfig, Connection]()
"""The unpickled pods of a cluster share one thread."""


class PodState(TypedDict):
    config: dict[str, Any]
    is_blocking: bool
    name: str
    namespace: str
    container: str
    pinned: Object | None


def save(session: Session, pod: TrackedPod, container: str) -> PodState:
    return PodState(
        config=_embed_files(session.connection._config),
        is_blocking=isinstance(session, BlockingSession),
        name=pod.name,
        namespace=pod.namespace,
        container=container,
        pinned=pod.latest if pod.uid else None,
    )


def _embed_files(config: ClientConfig) -> dict[str, Any]:
    """Return the config's fields without paths, which another host cannot read."""
    fields = asdict(config)
    for name in ("ca", "cert", "key"):
        if fields[name] and "-----BEGIN" not in fields[name]:
            fields[name] = Path(fields[name]).read_text(encoding="utf-8")
    return fields


def open_session(state: PodState) -> Session:
    config = ClientConfig(**state["config"])
    connection = _connections.get(config)
    if connection is None:
        connection = _connections[config] = Connection(config)
    return BlockingSession(connection) if state["is_blocking"] else Session(connection)
