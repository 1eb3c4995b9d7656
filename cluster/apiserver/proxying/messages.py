"""Filters and rewrites the headers of proxied requests and responses."""

from __future__ import annotations

from collections.abc import Mapping
from urllib.parse import urlsplit, urlunsplit

from cluster.http.messages import Request

HOP_BY_HOP = frozenset(
    {"connection", "keep-alive", "proxy-authenticate", "proxy-authorization", "proxy-connection",
     "te", "trailer", "transfer-encoding", "upgrade"}
)  # fmt: skip
_CORS = frozenset(
    {"access-control-allow-credentials", "access-control-allow-headers",
     "access-control-allow-methods", "access-control-allow-origin"}
)  # fmt: skip
"""A backend's CORS policy must not apply to the API server's origin."""
_OURS = frozenset({"host", "content-length", "authorization", "expect"})
_IDENTITY_PREFIXES = ("x-remote-", "impersonate-", "x-forwarded-")
"""Identity headers, which are not forwarded to backends."""


def upgrade_of(headers: Mapping[str, str]) -> str:
    """Return the protocol that a request or response upgrades to, or ""."""
    connection = headers.get("connection", "").lower()
    return headers.get("upgrade", "") if "upgrade" in connection else ""


def request_headers(request: Request) -> dict[str, str]:
    """Return the request headers to forward. The caller adds Host and Content-Length."""
    kept = {
        name: text
        for name, text in request.headers.items()
        if name not in HOP_BY_HOP | _OURS and not name.startswith(_IDENTITY_PREFIXES)
    }
    before = request.headers.get("x-forwarded-for", "")
    chain = ", ".join(filter(None, (before, request.peer_address)))
    kept |= {"x-forwarded-for": chain} if chain else {}
    kept |= {"x-forwarded-host": request.headers.get("host", ""), "x-forwarded-proto": "https"}
    kept |= {"x-forwarded-uri": request.raw_path or request.path}
    upgrade = upgrade_of(request.headers)
    if upgrade:
        kept |= {"connection": "Upgrade", "upgrade": upgrade}
    return {name: text for name, text in kept.items() if text}


def answer_headers(headers: Mapping[str, str], prefix: str, host: str) -> dict[str, str]:
    """Return the backend's response headers, filtered for the client.

    Redirects within the backend are rewritten to start with `prefix`, the proxy path of the
    backend's root.
    """
    left_out = HOP_BY_HOP | {"content-length", "content-type", "date"}
    left_out |= _CORS if prefix else frozenset()
    kept = {_title(name): text for name, text in headers.items() if name not in left_out}
    if prefix and "Location" in kept:
        kept["Location"] = through(kept["Location"], prefix, host)
    return kept


def through(link: str, prefix: str, host: str) -> str:
    """Rewrite a link within the backend at `host` so that it goes through the proxy."""
    try:
        parts = urlsplit(link)
    except ValueError:
        return link
    elsewhere = parts.netloc and parts.netloc != host
    if elsewhere or not parts.path.startswith("/") or parts.path.startswith(prefix):
        return link
    return urlunsplit(("", "", prefix + parts.path, parts.query, parts.fragment))


def _title(name: str) -> str:
    return "-".join(part.capitalize() for part in name.split("-"))
