"""Parses a registry's `WWW-Authenticate` challenge, and builds the requests for a token.

See the distribution project's "Token Authentication" and "OAuth2 Token Authentication". This module
performs no I/O.
"""

from __future__ import annotations

import base64
import json
import re
from dataclasses import dataclass, field
from urllib.parse import urlencode

from cluster.engine.interface.images import Credentials
from cluster.http.client import Url

_ITEM = re.compile(r'([\w-]+)(\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*)))?')
"""A scheme, or a parameter with a quoted or a plain value."""
_HEADER_SIZE_MAX = 8192


@dataclass(frozen=True)
class Challenge:
    scheme: str
    parameters: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class TokenRequest:
    url: Url
    authorization: str = field(default="", repr=False)
    form: bytes = field(default=b"", repr=False)
    """The body of a POST request, or empty for a GET request."""


def parse(header: str) -> Challenge:
    """Return the header's best challenge, whose scheme is `bearer`, `basic` or ""."""
    schemes: dict[str, dict[str, str]] = {}
    parameters: dict[str, str] = {}
    for name, assignment, quoted, plain in _ITEM.findall(header[:_HEADER_SIZE_MAX]):
        if assignment:
            parameters.setdefault(name.lower(), quoted.replace('\\"', '"') or plain)
        else:
            parameters = schemes.setdefault(name.lower(), {})
    for scheme in ("bearer", "basic"):
        if scheme in schemes:
            return Challenge(scheme, schemes[scheme])
    return Challenge("")


def basic(credentials: Credentials) -> str:
    text = f"{credentials.username}:{credentials.password}"
    return "Basic " + base64.b64encode(text.encode()).decode()


def token_requests(
    challenge: Challenge, scope: str, credentials: Credentials | None
) -> list[TokenRequest]:
    """Return the requests to try in order, since servers support GET, POST or both.

    Raises ValueError if the challenge has no valid URL.
    """
    realm = challenge.parameters.get("realm", "")
    if not realm.lower().startswith(("http://", "https://")) or not realm.isprintable():
        raise ValueError(f"the registry's token realm is not a valid URL: {realm!r}")
    # Some registries name only a placeholder, so the scope that the pull needs is always added.
    scopes = sorted({scope, *challenge.parameters.get("scope", "").split()})
    service = {name: value for name, value in challenge.parameters.items() if name == "service"}
    separator = "&" if "?" in realm else "?"
    get_url = Url.parse(realm + separator + urlencode({"scope": scopes, **service}, doseq=True))

    def post(**grant: str) -> TokenRequest:
        form = {"client_id": "raykube", "scope": " ".join(scopes), **service, **grant}
        return TokenRequest(Url.parse(realm), form=urlencode(form).encode())

    login = credentials or Credentials()
    requests = [TokenRequest(get_url, basic(login) if login.username else "")]
    if login.identity_token:
        requests.insert(0, post(grant_type="refresh_token", refresh_token=login.identity_token))
    elif login.username:
        requests.append(
            post(grant_type="password", username=login.username, password=login.password)
        )
    return requests


def token(body: bytes) -> str:
    """Extract the token from a response. Raises ValueError."""
    answer = json.loads(body)
    found = (answer.get("token") or answer.get("access_token")) if isinstance(answer, dict) else ""
    if not isinstance(found, str) or not found or not found.isprintable():
        raise ValueError("the response contains no token")
    return found
