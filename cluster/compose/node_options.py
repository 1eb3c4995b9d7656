"""Parses the options that may end with `@NODE`: published ports, mounts, labels and taints.

Each `parse` function raises a ValueError that shows the expected format. An empty `node` means all
nodes. This module does no I/O.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from ipaddress import IPv4Address

from cluster.machinery.selectors import is_label_key, is_label_value

LOCALHOST, ALL_ADDRESSES = "127.0.0.1", "0.0.0.0"
EFFECTS = ("NoSchedule", "PreferNoSchedule", "NoExecute")


def _split_node(text: str) -> tuple[str, str]:
    match = re.fullmatch(r"(.*)@(node-\d+)", text)
    return (match[1], match[2]) if match else (text, "")


@dataclass(frozen=True)
class PortMapping:
    """Forwards a port of the host to a port of the nodes."""

    address: str
    host_port: int
    node_port: int
    protocol: str = "TCP"
    node: str = ""

    @classmethod
    def parse(cls, text: str) -> PortMapping:
        rest, node = _split_node(text)
        match = re.fullmatch(r"(?:([\d.]+):)?(\d+):(\d+)(?:/(tcp|udp))?", rest, re.IGNORECASE)
        if match is None:
            form = "[IPV4_ADDRESS:]HOST_PORT:NODE_PORT[/udp][@NODE], such as 8080:80"
            raise ValueError(f"expected {form}, found {text!r}")
        ports = int(match[2]), int(match[3])
        if not all(0 < port < 1 << 16 for port in ports):
            raise ValueError(f"expected ports from 1 to 65535, found {text!r}")
        address = str(IPv4Address(match[1] or LOCALHOST))
        return cls(address, *ports, (match[4] or "TCP").upper(), node)

    def conflicts_with(self, other: PortMapping) -> bool:
        addresses = {self.address, other.address}
        overlap = len(addresses) == 1 or ALL_ADDRESSES in addresses
        return overlap and (self.host_port, self.protocol) == (other.host_port, other.protocol)


@dataclass(frozen=True)
class Mount:
    """Maps a host path to a path on a node, for use by hostPath volumes."""

    host_path: str
    node_path: str
    read_only: bool = False
    node: str = ""

    @classmethod
    def parse(cls, text: str) -> Mount:
        """Parse a `--mount` value.

        A relative host path is resolved against the working directory.
        """
        rest, node = _split_node(text)
        match = re.fullmatch(r"(.+):(/[^:]+)(?::(ro|rw))?", rest)
        if match is None:
            form = "HOST_PATH:/NODE_PATH[:ro][@NODE], such as ./data:/data"
            raise ValueError(f"expected {form}, found {text!r}")
        host_path = os.path.abspath(os.path.expanduser(match[1]))
        return cls(host_path, os.path.normpath(match[2]), match[3] == "ro", node)


@dataclass(frozen=True)
class Label:
    key: str
    value: str
    node: str = ""

    @classmethod
    def parse(cls, text: str) -> Label:
        rest, node = _split_node(text)
        key, equals, value = rest.partition("=")
        if not (equals and is_label_key(key) and is_label_value(value)):
            raise ValueError(f"expected a valid label, KEY=VALUE[@NODE], found {text!r}")
        return cls(key, value, node)


@dataclass(frozen=True)
class Taint:
    key: str
    value: str
    effect: str
    node: str = ""

    @classmethod
    def parse(cls, text: str) -> Taint:
        rest, node = _split_node(text)
        label, _, effect = rest.rpartition(":")
        key, _, value = label.partition("=")
        if not (effect in EFFECTS and is_label_key(key) and is_label_value(value)):
            form = f"KEY[=VALUE]:EFFECT[@NODE] with one of the effects {', '.join(EFFECTS)}"
            raise ValueError(f"expected {form}, found {text!r}")
        return cls(key, value, effect, node)
