"""The client of the supervisor's control socket."""

from __future__ import annotations

import json
import os
import socket
import time
from typing import TypeVar

from actors.errors import HostUnavailable, with_reason
from actors.seams.hosts import Message

T = TypeVar("T")
LOCK = "supervisor.lock"
"""The supervisor locks this file. Unlike the socket, the lock is visible to other hosts."""


def socket_path(folder: str) -> str:
    return os.path.join(folder, "supervisor.sock")


def is_served(folder: str) -> bool:
    """Return whether a supervisor is listening on the control socket.

    The check does not wait for a response, so it also works on an overloaded host.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        try:
            connection.connect(socket_path(folder))
        except OSError:
            return False
    return True


def _connect(connection: socket.socket, path: str, timeout_s: float) -> None:
    """Connect to a Unix socket, retrying while its backlog is full.

    A socket with a timeout fails immediately in that case instead of waiting.
    """
    end_s = time.monotonic() + timeout_s
    while True:
        try:
            return connection.connect(path)
        except BlockingIOError:
            if time.monotonic() > end_s:
                raise
            time.sleep(0.05)


def call(folder: str, request: Message[T], *, timeout_s: float = 30.0) -> T:
    """Send a request to the cluster's supervisor. Raises HostUnavailable or ActorError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(timeout_s)
        try:
            _connect(connection, socket_path(folder), timeout_s)
            connection.sendall(json.dumps(request.encode()).encode() + b"\n")
            reply = json.loads(connection.makefile("rb").readline() or b"{}")
        except (OSError, ValueError) as error:
            raise HostUnavailable(f"the supervisor does not respond: {error}") from error
    if "error" in reply:
        raise with_reason(reply["error"], reply.get("reason", ""))
    return request.result(reply.get("result"))
