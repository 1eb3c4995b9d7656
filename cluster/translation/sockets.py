"""Operations on real sockets. IPv6 sockets use IPv4-mapped addresses inside the cluster."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
import socket
from typing import Any

from cluster.translation.addresses import ANY, LOCALHOST, Address

_MAPPED = "::ffff:"
_IP_BIND_ADDRESS_NO_PORT, _TCP_FASTOPEN_CONNECT = 24, 30
_libc = ctypes.CDLL(None)


def error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def error_number(failure: OSError) -> int:
    if isinstance(failure, TimeoutError):
        return errno.ETIMEDOUT
    return failure.errno if failure.errno and failure.errno > 0 else errno.EINVAL


def unmapped(address: Any) -> Address:
    host, port = address[:2]
    return host.removeprefix(_MAPPED) if "." in host else host, port


def for_family(family: int, address: Address) -> Address:
    host, port = address
    if family == socket.AF_INET:
        return LOCALHOST if host == "::1" else host, port
    return address if ":" in host else (_MAPPED + host, port)


def is_bound(kind: int, address: Address) -> bool:
    """Check whether a TCP listener or a UDP socket has this IPv4 address."""
    with socket.socket(socket.AF_INET, kind) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
        try:
            probe.bind(address)
        except OSError as failure:
            return failure.errno == errno.EADDRINUSE
    return False


def is_local(host: str) -> bool:
    """Check whether a socket of this host could be bound to an address."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.bind((host, 0))
    except OSError as failure:
        return failure.errno == errno.EINVAL  # A link-local or multicast address needs a scope.
    return True


def bind(sock: socket.socket, address: Address) -> None:
    if sock.family == socket.AF_INET6:
        sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    sock.bind(for_family(sock.family, address))


def start_connecting(
    sock: socket.socket, destination: Address, source: str = ANY, port: int = 0
) -> None:
    """Start a connection on a non-blocking TCP socket. Raises OSError."""
    with contextlib.suppress(OSError):
        sock.setsockopt(socket.IPPROTO_TCP, _TCP_FASTOPEN_CONNECT, 0)
    if not sock.getsockname()[1] or sock.getsockopt(socket.IPPROTO_IP, _IP_BIND_ADDRESS_NO_PORT):
        # Without a port, the socket can be bound again for an attempt at another destination.
        sock.setsockopt(socket.IPPROTO_IP, _IP_BIND_ADDRESS_NO_PORT, 1)
        try:
            bind(sock, (source, port))
        except OSError:  # The port is privileged, or another program of the host has it.
            bind(sock, (source, 0))
    with contextlib.suppress(BlockingIOError):
        sock.connect(for_family(sock.family, destination))


def has_connected(sock: socket.socket, destination: Address) -> bool:
    """Check the progress of `start_connecting`. Raises OSError if the connection failed."""
    number = sock.connect_ex(for_family(sock.family, destination))
    if number not in (0, errno.EISCONN, errno.EALREADY):
        raise error(number)
    return number != errno.EALREADY


def disconnect(sock: socket.socket) -> None:
    """Return a TCP socket to its unconnected state. Python cannot pass AF_UNSPEC to `connect`."""
    _libc.connect(sock.fileno(), bytes(16), 16)
    sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
