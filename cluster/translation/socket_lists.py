"""Rewrites files such as /proc/net/tcp to show a pod's sockets with its own addresses."""

from __future__ import annotations

import os
import re
import socket
import struct
from collections.abc import Iterable, Iterator

from actors import state_files
from cluster.translation import pod, sockets
from cluster.translation.addresses import LOCALHOST, Address, NodeMap

_LINE = re.compile(r"( *\d+:) (\w+:\w+) (\w+:\w+) (.*\n)")


def replacement(container_directory: str, path: bytes) -> bytes:
    """Return the file that a container reads instead of the host's file at `path`."""
    place = pod.place_of(container_directory)
    if place is None or not place.node.serves((place.ip, 0)):
        return path
    with open(path, "rb") as file:
        header, *lines = file.read().decode().splitlines(keepends=True)
    copy = os.path.join(container_directory, f"net-{os.fsdecode(os.path.basename(path))}")
    state_files.write_disposable(
        copy, "".join([header, *_translate(lines, place.node, place.ip)]).encode()
    )
    return os.fsencode(copy)


def _translate(lines: Iterable[str], node: NodeMap, ip: str) -> Iterator[str]:
    prefix = f"127.{ip.rpartition('.')[2]}."

    def is_own(real: Address) -> bool:
        return real[0].startswith(prefix) and node.from_real(real) != real

    for line in filter(None, map(_LINE.fullmatch, lines)):
        family = socket.AF_INET if line[2].index(":") == 8 else socket.AF_INET6
        local, peer = _decode(family, line[2]), _decode(family, line[3])
        if is_own(local) or local[0] == ip or (local[0] == LOCALHOST and is_own(peer)):
            shown = (_encode(family, node.from_real(each)) for each in (local, peer))
            yield " ".join([line[1], *shown, line[4]])


def _swap_words(packed: bytes) -> bytes:
    count = len(packed) // 4
    return struct.pack(f"={count}I", *struct.unpack(f">{count}I", packed))


def _decode(family: int, text: str) -> Address:
    host, _, port = text.partition(":")
    return sockets.unmapped(
        (socket.inet_ntop(family, _swap_words(bytes.fromhex(host))), int(port, 16))
    )


def _encode(family: int, address: Address) -> str:
    host, port = sockets.for_family(family, address)
    return f"{_swap_words(socket.inet_pton(family, host)).hex().upper()}:{port:04X}"
