"""Limits on the memory and the work that clients can demand of the server."""

from __future__ import annotations

import logging

from raftstore.output import TurnProtocol

MAX_CONNECTION_BYTES = 64 << 20
MAX_SERVER_BYTES = 128 << 20
"""Both limit request bytes that were received and not yet passed to a handler."""
MIN_PING_INTERVAL_S = 5.0
"""The default of etcd's `--grpc-keepalive-min-time`."""
MAX_EARLY_PINGS = 2
_logger = logging.getLogger(__name__)


class Budget:
    """Tracks a server's open connections and the total size of their buffered requests."""

    def __init__(self) -> None:
        self.connections: dict[ClientConnection, None] = {}
        self.held_bytes = 0

    def enforce(self) -> None:
        """Close the connections that buffer the most data until the total is within the limit.

        This keeps one client from causing failures for the other clients.
        """
        while self.held_bytes > MAX_SERVER_BYTES:
            largest = max(self.connections, key=lambda connection: connection.held_bytes)
            _logger.warning(
                "closing a connection with %d bytes of unfinished requests: "
                "the limit for all clients is %d bytes",
                largest.held_bytes,
                MAX_SERVER_BYTES,
            )
            largest.abort()
            largest.closed(None)


class ClientConnection(TurnProtocol):
    """The base class of HTTP/1.1 and HTTP/2 connections.

    `closed` must release all buffered bytes.
    """

    def __init__(self, budget: Budget) -> None:
        super().__init__()
        self.budget = budget
        self.held_bytes = 0

    def opened(self) -> None:
        self.budget.connections[self] = None

    def closed(self, error: Exception | None) -> None:
        self.budget.connections.pop(self, None)

    def hold(self, size_bytes: int) -> None:
        """Account for buffered request bytes. A negative size releases them."""
        self.held_bytes += size_bytes
        self.budget.held_bytes += size_bytes

    def set_reading(self, reading: bool) -> None:
        if self.transport is not None and not self.transport.is_closing():
            (self.transport.resume_reading if reading else self.transport.pause_reading)()

    def leave(self) -> None:
        """Accept no more requests, because the server is stopping."""
        raise NotImplementedError


class PingPolicy:
    """Detects clients that send HTTP/2 pings too often, like grpc-go's keepalive enforcement.

    Unlike in grpc-go, a connection without streams may also send pings.
    """

    def __init__(self) -> None:
        self._last_s = float("-inf")
        self._early = 0

    def allows(self, now_s: float, has_responded: bool) -> bool:
        """Record a ping, and return whether the client is still within the keepalive policy.

        Sending a response resets the count of early pings, because clients follow responses with a
        ping to estimate the bandwidth.
        """
        if has_responded:
            self._early = 0
        elif now_s - self._last_s < MIN_PING_INTERVAL_S:
            self._early += 1
        self._last_s = now_s
        return self._early <= MAX_EARLY_PINGS
