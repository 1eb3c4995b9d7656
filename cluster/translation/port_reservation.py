"""Reserves a node's ports on its host, and saves its `NodeMap` for the translators."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import random
import socket
from pathlib import Path

from actors import state_files
from cluster.translation.addresses import NodeMap, Scope
from cluster.translation.pod import LOCK_FILE, MAP_FILE, load_map

_FIRST_PORTS = range(61000, 65530, len(Scope))
"""Above the default range of ephemeral ports."""
_RESERVED_AT = "127.0.0.2"


def reserve(data_dir: str, node: NodeMap) -> tuple[NodeMap, contextlib.ExitStack]:
    """Return the map with its ports, and the sockets that hold the ports. Raises OSError.

    While the sockets are open, no program can bind these ports on all addresses.
    """
    saved = load_map(data_dir)
    # Pods that have outlived the node's actor still use the saved ports.
    preferred = [saved.first_port] if saved else []
    for first_port in preferred + random.SystemRandom().sample(_FIRST_PORTS, len(_FIRST_PORTS)):
        with contextlib.ExitStack() as held:
            try:
                for scope in Scope:
                    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                        address = _RESERVED_AT, first_port + scope
                        if first_port not in preferred:
                            _check_unused(kind, address[1])
                        held.enter_context(socket.socket(type=kind)).bind(address)
            except OSError:
                if first_port in preferred and _has_translators(data_dir):
                    text = f"a port from {first_port} to {first_port + max(Scope)} is in use"
                    raise OSError(errno.EADDRINUSE, f"{text}: stop and start the cluster") from None
                continue
            node = node._replace(first_port=first_port)
            Path(data_dir).mkdir(parents=True, exist_ok=True)
            state_files.write_record(Path(data_dir, MAP_FILE), node._asdict())
            return node, held.pop_all()
    raise OSError(errno.EADDRINUSE, f"no free ports from {_FIRST_PORTS.start} to 65535")


def _check_unused(kind: int, port: int) -> None:
    """Raise OSError if a port is bound at any address, as by the pods of a restarting node."""
    with socket.socket(type=kind) as probe:
        probe.bind(("", port))


def _has_translators(data_dir: str) -> bool:
    with open(Path(data_dir, LOCK_FILE), "ab") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
    return False
