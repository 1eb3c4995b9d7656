"""The tokens of authenticated users. They are signed, so every member can verify them locally.

A token contains the user, the auth revision at which it was issued, and its expiry time. The key is
part of the replicated auth state, so tokens survive a leader change, and become invalid when
authentication is disabled.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import hmac
from typing import NamedTuple

import msgpack

from raftstore.errors import InvalidAuthToken

TTL_S = 300
SECRET_BYTES = 32
_SIGNATURE_BYTES = 32


class Token(NamedTuple):
    """The content of a token. `expires_s` is a Unix time."""

    user: str
    revision: int
    expires_s: int


def sign(token: Token, secret: bytes) -> str:
    payload: bytes = msgpack.packb(token)
    return base64.urlsafe_b64encode(_signature(payload, secret) + payload).decode()


def verify(text: str, secret: bytes, now_s: float) -> Token:
    """Decode a token. Raises InvalidAuthToken if it is forged or has expired."""
    try:
        signed = base64.urlsafe_b64decode(text)
    except (binascii.Error, ValueError):
        raise InvalidAuthToken("not a token") from None
    signature, payload = signed[:_SIGNATURE_BYTES], signed[_SIGNATURE_BYTES:]
    if not secret or not hmac.compare_digest(signature, _signature(payload, secret)):
        raise InvalidAuthToken("the token was not issued by this store")
    token = Token(*msgpack.unpackb(payload))
    if token.expires_s < now_s:
        raise InvalidAuthToken("the token has expired")
    return token


def _signature(payload: bytes, secret: bytes) -> bytes:
    return hmac.digest(secret, payload, hashlib.sha256)
