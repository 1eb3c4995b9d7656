"""Reads the client certificate of a connection."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Mapping

DIGEST = "sha256"


def of_peer(transport: asyncio.BaseTransport) -> Mapping[str, object] | None:
    """Return the peer's certificate, or None if it sent none.

    The result has the format of `ssl.getpeercert`, with the SHA-256 digest added.
    """
    told = transport.get_extra_info("peercert")
    if not told:
        return None
    whole: bytes = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
    return {**told, DIGEST: hashlib.sha256(whole).hexdigest()}
