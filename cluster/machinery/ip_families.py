"""Helpers for IP families and for comma-separated lists of addresses or CIDRs."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from typing import Any

IPV4, IPV6 = "IPv4", "IPv6"
BOTH = (IPV4, IPV6)


def of(text: str) -> str:
    """Return the IP family of an address or CIDR."""
    return IPV6 if ":" in text else IPV4


def other(family: str) -> str:
    return IPV4 if family == IPV6 else IPV6


def each(texts: str) -> list[str]:
    """Split a list such as `10.0.0.0/16,fd00::/112`."""
    return [text.strip() for text in texts.split(",") if text.strip()]


def of_list(texts: str) -> list[str]:
    """Return the family of each entry, in order."""
    return [of(text) for text in each(texts)]


def among(texts: str | Iterable[str], family: str) -> list[str]:
    """Return the entries of this family."""
    listed = each(texts) if isinstance(texts, str) else texts
    return [text for text in listed if of(text) == family]


def first(texts: str | Iterable[str], family: str) -> str:
    """Return the first entry of this family, or an empty string."""
    return next(iter(among(texts, family)), "")


def canonical(address: str) -> str:
    """Return the canonical form of an IPv6 address. Other strings are returned unchanged."""
    if ":" not in address:
        return address
    try:
        return str(ipaddress.ip_address(address))
    except ValueError:
        return address


def of_pod(pod: dict[str, Any], family: str) -> str:
    """Return the pod's IP address in this family, or ""."""
    status = pod.get("status") or {}
    every = [each["ip"] for each in status.get("podIPs") or ()]
    return first(every or [status.get("podIP") or ""], family)


def of_service(service: dict[str, Any]) -> list[str]:
    """Return the Service's cluster IPs. A headless Service has none."""
    spec = service["spec"]
    every = spec.get("clusterIPs") or [spec.get("clusterIP") or ""]
    return [canonical(address) for address in every if address not in ("", "None")]


def host_port(host: str, port: int) -> str:
    """Join a host and a port, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def alone(address: str) -> str:
    """Return the CIDR that contains only this address."""
    return f"{address}/{128 if of(address) == IPV6 else 32}"
