"""Executes the calls on a pod's UDP sockets that pass or return an address."""

from __future__ import annotations

import errno
import os
import select
import socket
import struct
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple, TypeVar

from cluster.translation import node_requests, sockets
from cluster.translation.addresses import Address, Kind
from cluster.translation.notifications import Call, Result, Steps, Wait
from cluster.translation.pod import Pod
from cluster.translation.socket_table import PodSocket

_DATAGRAM_BYTES_MAX, _VECTORS_MAX, _REMEMBERED_MAX = 65535, 1024, 1024
_ALIAS_CACHE_S = 10.0
_MSGHDR, _CMSGHDR = struct.Struct("PIPNPN"), struct.Struct("Nii")
_NAME_SIZE_AT, _CONTROL_SIZE_AT, _LENGTH_AT, _MMSGHDR_BYTES = 8, 40, 56, 64
_IP_PKTINFO, _IPV6_PKTINFO = (socket.IPPROTO_IP, 8), (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO)

T = TypeVar("T")
_Control = tuple[int, int, bytes]


class _Message(NamedTuple):
    """The pointers and sizes of a `struct msghdr`."""

    name: int
    name_size: int
    vectors: Sequence[tuple[int, int]]
    control: int = 0
    control_size: int = 0

    @classmethod
    def read(cls, call: Call, pointer: int) -> _Message:
        name, name_size, vectors, count, *control = _MSGHDR.unpack(call.read(pointer, _MSGHDR.size))
        if count > _VECTORS_MAX:
            raise sockets.error(errno.EMSGSIZE)
        parts = list(struct.iter_unpack("PN", call.read(vectors, 16 * count)))
        return cls(name, name_size, parts, control[0], min(control[1], _DATAGRAM_BYTES_MAX))

    @property
    def size(self) -> int:
        return sum(size for _, size in self.vectors)


class DatagramCalls:
    def __init__(self, pod: Pod) -> None:
        self._pod = pod
        self._aliases: dict[Address, tuple[Address, float]] = {}

    def connect(self, sock: PodSocket, destination: Address) -> Steps[Result]:
        if self._pod.kind_of(destination) is not Kind.REAL:
            self._pod.bind_if_unbound(sock)
        real = yield from self._resolve(sock, destination)
        sock.copy.connect(sockets.for_family(sock.family, real))
        sock.peer = destination
        return 0

    def sendto(self, call: Call, sock: PodSocket) -> Steps[Result]:
        _, buffer, size, _, name, _ = call.arguments
        message = _Message(name, call.integer(5), [(buffer, size)])
        return (yield from self._send(call, sock, message, call.integer(3)))

    def sendmsg(self, call: Call, sock: PodSocket) -> Steps[Result]:
        message = _Message.read(call, call.arguments[1])
        return (yield from self._send(call, sock, message, call.integer(2)))

    def sendmmsg(self, call: Call, sock: PodSocket) -> Steps[Result]:
        count = min(call.integer(2), _VECTORS_MAX)
        for index in range(count):
            pointer = call.arguments[1] + index * _MMSGHDR_BYTES
            try:
                message = _Message.read(call, pointer)
                size = yield from self._send(call, sock, message, call.integer(3))
            except OSError:
                if index:
                    return index
                raise
            call.write(pointer + _LENGTH_AT, struct.pack("I", size))
        return count

    def recvfrom(self, call: Call, sock: PodSocket) -> Steps[Result]:
        _, buffer, size, _, name, name_size = call.arguments
        message = _Message(name, 0, [(buffer, size)])
        size, _, _ = yield from self._receive(call, sock, message, name_size, call.integer(3))
        return size

    def recvmsg(self, call: Call, sock: PodSocket) -> Steps[Result]:
        return (yield from self._receive_message(call, sock, call.integer(2)))

    def recvmmsg(self, call: Call, sock: PodSocket) -> Steps[Result]:
        """Receive a single message, as with MSG_WAITFORONE."""
        if not call.integer(2):
            return 0
        size = yield from self._receive_message(call, sock, call.integer(3))
        call.write(call.arguments[1] + _LENGTH_AT, struct.pack("I", size))
        return 1

    def _resolve(self, sock: PodSocket, destination: Address) -> Steps[Address]:
        """Return the real address to send to, and record it for translating responses."""
        pod, (host, port) = self._pod, destination
        if (own := pod.redirect(socket.SOCK_DGRAM, destination)) != destination:
            _remember(sock.destinations, pod.node.to_real(own), destination)
            return pod.node.to_real(own)
        is_translated, is_real = sock.scope is not None, pod.kind_of(destination) is Kind.REAL
        # Resolvers connect to port 0 only to learn the source address.
        if not port or (is_real and (not is_translated or host.startswith("127."))):
            return destination
        real = pod.resolve_on_node(socket.SOCK_DGRAM, destination)
        # A pod would take the source address of an untranslated socket for its own localhost.
        if real is None or (not is_translated and pod.kind_of(destination) is Kind.POD):
            real = yield from self._alias(destination)
        _remember(sock.destinations, real, destination)
        return real

    def _alias(self, destination: Address) -> Steps[Address]:
        alias, expires_s = self._aliases.get(destination, (None, 0.0))
        if alias is None or time.monotonic() > expires_s:
            try:
                alias = yield from node_requests.request(self._pod.node, "UDP", destination)
            except ConnectionError:  # Aliases stay valid while the node restarts.
                if alias is None:
                    raise
            _remember(self._aliases, destination, (alias, time.monotonic() + _ALIAS_CACHE_S))
        return alias

    def _send(self, call: Call, sock: PodSocket, message: _Message, flags: int) -> Steps[int]:
        if message.size > _DATAGRAM_BYTES_MAX:
            raise sockets.error(errno.EMSGSIZE)
        data = [call.read(*vector) for vector in message.vectors]
        control = list(_parse_control(call.read(message.control, message.control_size)))
        flags |= socket.MSG_DONTWAIT
        destination = call.read_address(message.name, message.name_size) if message.name else None
        if sock.scope is not None:
            control = [each for each in control if each[:2] not in (_IP_PKTINFO, _IPV6_PKTINFO)]
        if destination is None:
            return sock.copy.sendmsg(data, control, flags)
        self._pod.bind_if_unbound(sock)
        real = yield from self._resolve(sock, destination)
        return sock.copy.sendmsg(data, control, flags, sockets.for_family(sock.family, real))

    def _receive_message(self, call: Call, sock: PodSocket, flags: int) -> Steps[int]:
        pointer = call.arguments[1]
        message, name_size = _Message.read(call, pointer), pointer + _NAME_SIZE_AT
        size, control, flags = yield from self._receive(call, sock, message, name_size, flags)
        call.write(message.control, control)
        call.write(pointer + _CONTROL_SIZE_AT, struct.pack("Ni", len(control), flags))
        return size

    def _receive(
        self, call: Call, sock: PodSocket, message: _Message, name_size: int, flags: int
    ) -> Steps[tuple[int, bytes, int]]:
        """Copy a datagram and its source to the caller. Return its size, control data and flags."""
        started_s = time.monotonic()
        while True:
            try:
                data, control, result_flags, sender = sock.copy.recvmsg(
                    _DATAGRAM_BYTES_MAX, message.control_size, flags | socket.MSG_DONTWAIT
                )
                break
            except BlockingIOError:
                if not _may_wait(sock.copy, flags, time.monotonic() - started_s):
                    raise
            call.check_signals()
            yield Wait(sock.copy.fileno(), select.POLLIN)
            call.check_waiting()
            if _is_shut_down(sock.copy):
                return 0, b"", 0
        remaining = data
        for pointer, size in message.vectors:
            call.write(pointer, remaining[:size])
            remaining = remaining[size:]
        if sender:
            real = sockets.unmapped(sender)
            source = sock.destinations.get(real) or self._pod.node.from_real(real)
            if message.name:
                call.write_address(message.name, name_size, sock.family, source)
            if sock.scope is not None:
                control = [_with_local_host(each, self._pod.source_for(source)) for each in control]
        size = len(data) if flags & socket.MSG_TRUNC else len(data) - len(remaining)
        result_flags |= socket.MSG_TRUNC if remaining else 0
        return size, b"".join(map(_pack_control, control))[: message.control_size], result_flags


def _may_wait(sock: socket.socket, flags: int, waited_s: float) -> bool:
    if flags & (socket.MSG_DONTWAIT | socket.MSG_ERRQUEUE) or not os.get_blocking(sock.fileno()):
        return False
    timeout = sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, 16)
    seconds, microseconds = struct.unpack("ll", timeout)
    return not 0 < seconds + microseconds / 1e6 <= waited_s


def _is_shut_down(sock: socket.socket) -> bool:
    poller = select.poll()
    poller.register(sock, select.POLLRDHUP)
    return any(events & select.POLLRDHUP for _, events in poller.poll(0))


def _remember(recent: dict[Address, T], key: Address, value: T) -> None:
    recent.pop(key, None)
    recent[key] = value
    if len(recent) > _REMEMBERED_MAX:
        del recent[next(iter(recent))]


def _parse_control(data: bytes) -> Iterator[_Control]:
    while len(data) >= _CMSGHDR.size:
        size, level, kind = _CMSGHDR.unpack_from(data)
        if not _CMSGHDR.size <= size <= len(data):
            raise sockets.error(errno.EINVAL)
        yield level, kind, data[_CMSGHDR.size : size]
        data = data[socket.CMSG_SPACE(size - _CMSGHDR.size) :]


def _pack_control(control: _Control) -> bytes:
    level, kind, data = control
    packed = _CMSGHDR.pack(socket.CMSG_LEN(len(data)), level, kind) + data
    return packed.ljust(socket.CMSG_SPACE(len(data)), b"\0")


def _with_local_host(control: _Control, host: str) -> _Control:
    """Replace the real destination address in a control message."""
    level, kind, data = control
    if (level, kind) not in (_IP_PKTINFO, _IPV6_PKTINFO):
        return control
    family = socket.AF_INET if level == socket.IPPROTO_IP else socket.AF_INET6
    packed = socket.inet_pton(family, sockets.for_family(family, (host, 0))[0])
    return level, kind, data[:4] + packed * 2 if family == socket.AF_INET else packed + data[16:]
