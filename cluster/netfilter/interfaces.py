"""Lists the host's interface addresses with SIOCGIFCONF (netdevice(7)) and /proc/net/if_inet6."""

from __future__ import annotations

import array
import fcntl
import socket
import struct
from ipaddress import IPv6Address

_LIST, _ENTRY_SIZE_BYTES, _ENTRIES_MAX = 0x8912, 40, 1024


def addresses() -> list[tuple[str, str]]:
    """Return (interface, address) for each IPv4 address."""
    return parse(_listed())


def addresses_ipv6() -> list[tuple[str, str]]:
    """Return (interface, address) for each IPv6 address that is not link-local."""
    try:
        with open("/proc/thread-self/net/if_inet6", encoding="utf-8") as file:
            return [each for each in map(_parse_ipv6, file) if not each[1].startswith("fe80:")]
    except FileNotFoundError:
        return []


def _parse_ipv6(line: str) -> tuple[str, str]:
    """Parse a line of /proc/net/if_inet6 into (interface, address)."""
    address, *_, link = line.split()
    return link, str(IPv6Address(bytes.fromhex(address)))


def _listed() -> bytes:
    room = array.array("B", bytes(_ENTRY_SIZE_BYTES * _ENTRIES_MAX))
    request = struct.pack("iL", len(room), room.buffer_info()[0])
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        used, _ = struct.unpack("iL", fcntl.ioctl(any_socket, _LIST, request))
    return room.tobytes()[:used]


def parse(entries: bytes) -> list[tuple[str, str]]:
    """Parse an array of `struct ifreq`: a 16-byte name followed by a `sockaddr_in`."""
    starts = range(0, len(entries), _ENTRY_SIZE_BYTES)
    return [
        (
            entries[start : start + 16].split(b"\0")[0].decode(),
            socket.inet_ntoa(entries[start + 20 : start + 24]),
        )
        for start in starts
    ]


def disable_checksum_offload(name: str) -> None:
    """Do what `ethtool -K NAME tx off` does. Raises OSError."""
    siocethtool, ethtool_stxcsum = 0x8946, 0x17
    setting = array.array("I", [ethtool_stxcsum, 0])
    request = struct.pack("16sP16x", name.encode(), setting.buffer_info()[0])
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, siocethtool, request)
