"""Selects the HTTP proxy for a server from HTTPS_PROXY, HTTP_PROXY and NO_PROXY.

The settings have the keys of `urllib.request.getproxies_environment`: `https`, `http`, `no`. This
module performs no I/O.
"""

from __future__ import annotations

import base64
import ipaddress
import re
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import unquote, urlsplit

_PORT = 80
_WITH_PORT = re.compile(r"(\[.*\]|[^:]*):(\d+)")


@dataclass(frozen=True)
class Proxy:
    host: str
    port: int
    authorization: str = ""
    """The Proxy-Authorization value, or "" if none is needed."""

    def __str__(self) -> str:
        return f"proxy {self.host}:{self.port}"


def choose(proxies: Mapping[str, str], host: str, port: int, *, tls: bool) -> Proxy | None:
    """Return the proxy, or None for a direct connection. Raises ValueError if it is not HTTP."""
    url = proxies.get("https" if tls else "http", "")
    if not url or _is_excepted(proxies, host, port):
        return None
    found = urlsplit(url if "://" in url else f"http://{url}")
    if found.scheme != "http" or not found.hostname:
        raise ValueError(f"a proxy must be http://HOST:PORT, not {found.scheme}://{found.hostname}")
    return Proxy(found.hostname, found.port or _PORT, _basic(found.username, found.password))


def _is_excepted(proxies: Mapping[str, str], host: str, port: int) -> bool:
    """Whether NO_PROXY matches by domain, address or CIDR, and port. Loopback always matches."""
    excepted = []
    for entry in proxies.get("no", "").lower().replace(",", " ").split():
        match = _WITH_PORT.fullmatch(entry)
        if match is None or int(match[2]) == port:
            excepted.append((match[1] if match else entry).strip("[]"))
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        domains = [each.removeprefix("*.").lstrip(".") for each in excepted if each]
        names = ("localhost", *domains)
        return "*" in domains or any(f".{host.lower()}".endswith(f".{name}") for name in names)
    return address.is_loopback or any(_holds(each, address) for each in excepted)


def _holds(text: str, address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> bool:
    try:
        return text == "*" or address in ipaddress.ip_network(text, strict=False)
    except ValueError:
        return False


def _basic(username: str | None, password: str | None) -> str:
    if username is None:
        return ""
    pair = f"{unquote(username)}:{unquote(password or '')}"
    return "Basic " + base64.b64encode(pair.encode()).decode()
