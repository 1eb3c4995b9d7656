"""Strict parsing of IP addresses and networks.

Unlike Python's `ipaddress` module, it rejects IPv6 zones and netmask notation.
"""

from __future__ import annotations

import ipaddress
import re

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Network | ipaddress.IPv6Network

_OCTETS = {str(number): number for number in range(256)}
_ZEROS = re.compile(r"(?<![0-9a-fA-F])0+(?=[0-9a-fA-F])")


def parse(text: str) -> Address | None:
    """Parse an IP address. Returns None if the text is not a valid address."""
    try:
        if ":" not in text:  # The standard library's parser is several times as slow.
            return ipaddress.IPv4Address(bytes([_OCTETS[part] for part in text.split(".", 4)]))
        return None if "%" in text else ipaddress.IPv6Address(text)
    except (KeyError, ValueError):
        return None


def parse_network(text: str) -> tuple[Address, Network] | None:
    """Return the address in a CIDR and its network, or None if the CIDR is invalid."""
    before, _, bits = text.partition("/")
    address = parse(before)
    if address is None or re.fullmatch("0|[1-9][0-9]{0,2}", bits) is None:
        return None
    try:
        return address, ipaddress.ip_network((address, int(bits)), strict=False)
    except ValueError:
        return None


def without_zeros(text: str) -> str:
    """Strip leading zeros from the numbers in an IP address.

    Legacy fields allow leading zeros, but some programs would read the numbers as octal.
    """
    return _ZEROS.sub("", text)


def is_mapped(address: Address) -> bool:
    """Return whether this is an IPv4-mapped IPv6 address, whose family is ambiguous."""
    return isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None


def is_link_multicast(address: Address) -> bool:
    """Return whether this is a link-local multicast address."""
    packed = address.packed
    if address.version == 4:
        return packed[:3] == b"\xe0\x00\x00"
    return packed[0] == 0xFF and packed[1] & 0x0F == 2
