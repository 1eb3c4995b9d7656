"""Parses a registry's `WWW-Authenticate` challenge and its token response.

See the distribution project's "Token Authentication" specification. This module performs no I/O.
"""

from __future__ import annotations

import base64
import json
import re
from dataclasses import dataclass, field
from urllib.parse import urlencode, urlsplit

from cluster.engine.interface.images import Credentials

_PARAMETER = re.compile(r'([a-zA-Z_]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+))')
_HEADER_SIZE_MAX = 8192


@dataclass(frozen=True)
class Challenge:
    scheme: str
    parameters: dict[str, str] = field(default_factory=dict)


def parse(header: str) -> Challenge:
    """Parse the header's first challenge, with the scheme and names in lower case."""
    scheme, _, rest = header[:_HEADER_SIZE_MAX].strip().partition(" ")
    found: dict[str, str] = {}
    for name, quoted, plain in _PARAMETER.findall(rest):
        found.setdefault(name.lower(), quoted.replace('\\"', '"') or plain)
    return Challenge(scheme.lower(), found)


def basic(credentials: Credentials) -> str:
    text = f"{credentials.username}:{credentials.password}"
    return "Basic " + base64.b64encode(text.encode()).decode()


def token_url(challenge: Challenge, scope: str) -> str:
    """Return the token endpoint's URL. Raises ValueError if the challenge has none."""
    realm = challenge.parameters.get("realm", "")
    parts = urlsplit(realm)
    if parts.scheme not in ("http", "https") or not parts.hostname or not realm.isprintable():
        raise ValueError(f"the registry's token realm is not a valid URL: {realm!r}")
    query = {"scope": challenge.parameters.get("scope") or scope}
    if service := challenge.parameters.get("service"):
        query["service"] = service
    return realm + ("&" if parts.query else "?") + urlencode(query)


def token(body: bytes) -> str:
    """Extract the token from a response. Raises ValueError."""
    answer = json.loads(body)
    found = (answer.get("token") or answer.get("access_token")) if isinstance(answer, dict) else ""
    if not isinstance(found, str) or not found or not found.isprintable():
        raise ValueError("the response contains no token")
    return found
