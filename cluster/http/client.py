"""The HTTP/1.1 client: URLs, request encoding, connecting, redirects and single requests.

Callers add their own timeouts, retries and connection pools.
"""

from __future__ import annotations

import ssl
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from urllib.parse import urljoin, urlsplit

from actors.seams import Network
from cluster.http.client_connection import Connection, ConnectionLost
from cluster.machinery.ip_families import host_port

Header = tuple[str, str]

_DEFAULT_PORTS = {"http": 80, "https": 443}
_REDIRECTS = frozenset({301, 302, 303, 307, 308})
_METHODS_WITH_BODY = frozenset({"POST", "PUT", "PATCH"})


@dataclass(frozen=True, slots=True)
class Url:
    """An http or https URL. `target` is the path with the query."""

    secure: bool
    host: str
    port: int
    target: str = "/"

    @classmethod
    def parse(cls, text: str) -> Url:
        """Parse a URL. Raises ValueError for another scheme, a missing host or an invalid port."""
        parts = urlsplit(text)
        if parts.scheme not in _DEFAULT_PORTS or not parts.hostname:
            raise ValueError(f"not an http(s) URL: {text!r}")
        port = parts.port or _DEFAULT_PORTS[parts.scheme]
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        return cls(parts.scheme == "https", parts.hostname, port, target)

    @property
    def authority(self) -> str:
        return host_port(self.host, self.port)

    def __str__(self) -> str:
        return f"{'https' if self.secure else 'http'}://{self.authority}{self.target}"

    def redirect(self, status: int, headers: Mapping[str, str]) -> Url | None:
        """Return the URL to which a response from this URL redirects, or None if it does not.

        Raises ValueError if the location is not an http or https URL.
        """
        location = headers.get("location")
        if status not in _REDIRECTS or location is None:
            return None
        if not location.isprintable():
            raise ValueError(f"not an http(s) URL: {location!r}")
        return Url.parse(urljoin(str(self), location))


@dataclass(frozen=True)
class Response:
    """A response whose body has been read. Header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes


def encode_request(
    method: str, target: str, host: str, headers: Iterable[Header] = (), body: bytes | None = b""
) -> bytes:
    """Encode a request with its Host and Content-Length headers.

    If `body` is None, the caller sends the body later and must supply the framing header. Raises
    ValueError if the request line or a header contains a line break, to prevent header injection.
    """
    lines = [f"{method} {target.replace(' ', '%20')} HTTP/1.1", f"Host: {host}"]
    lines += [f"{name}: {value}" for name, value in headers]
    if body is not None and (body or method in _METHODS_WITH_BODY):
        lines.append(f"Content-Length: {len(body)}")
    unseparated = "".join(lines)
    if "\r" in unseparated or "\n" in unseparated:
        raise ValueError("line break in a request's target or header")
    return ("\r\n".join(lines) + "\r\n\r\n").encode("utf-8", "replace") + (body or b"")


async def connect(
    network: Network, host: str, port: int, tls: ssl.SSLContext | None, server_name: str = ""
) -> Connection:
    """Open a connection. Raises OSError on failure.

    With TLS, the server's certificate is verified against `server_name`, which defaults to `host`.
    """
    _, connection = await network.connect(
        host, port, Connection, tls=tls, server_name=server_name or host
    )
    assert isinstance(connection, Connection)
    return connection


async def fetch(
    network: Network,
    url: Url,
    *,
    method: str = "GET",
    headers: Iterable[Header] = (),
    body: bytes = b"",
    tls: ssl.SSLContext | None = None,
    keep_bytes: int,
) -> Response:
    """Send one request on a new connection, and keep at most `keep_bytes` of the response body.

    A later header replaces an earlier one of the same name, including Host. `tls` is required for
    an https URL. Raises OSError.
    """
    assert tls is not None or not url.secure, "an https URL needs a TLS context"
    sent = {name.lower(): value for name, value in headers} | {"connection": "close"}
    sent.pop("content-length", None)
    host = sent.pop("host", url.authority)
    try:
        request = encode_request(method, url.target, host, sent.items(), body)
    except ValueError as error:
        raise OSError(f"invalid request: {error}") from error
    connection = await connect(network, url.host, url.port, tls if url.secure else None)
    try:
        connection.send(request)
        status, received = await connection.head()
        return Response(status, received, await connection.body_prefix(keep_bytes))
    except ConnectionLost as error:
        raise OSError(str(error)) from error
    finally:
        connection.close()
