"""Remembers the server-side apply requests that changed nothing.

GitOps tools and operators send the same configuration repeatedly. As long as the object's revision
is unchanged, merging and validating the configuration gives the same result.
"""

from __future__ import annotations

import hashlib

from cluster.http.messages import Request

MAX_REMEMBERED = 20_000
"""Per resource. Each entry takes about 150 bytes."""


class IdleApplies:
    """Maps the digest of a no-op apply request to the object's revision at that time.

    An instance is valid for one schema only. When a CRD changes, its resource gets a new instance.
    """

    def __init__(self) -> None:
        self._revisions: dict[bytes, int] = {}

    def has(self, request: Request, revision: int) -> bool:
        return bool(self._revisions) and self._revisions.get(_digest(request)) == revision

    def add(self, request: Request, revision: int) -> None:
        if len(self._revisions) >= MAX_REMEMBERED:
            del self._revisions[next(iter(self._revisions))]
        self._revisions[_digest(request)] = revision

    def forget(self, request: Request) -> None:
        self._revisions.pop(_digest(request), None)


def _digest(request: Request) -> bytes:
    """Hash a request's path, query and body, which together determine the result of an apply."""
    digest = hashlib.blake2b(repr((request.path, request.query)).encode(), digest_size=16)
    digest.update(request.body)
    return digest.digest()
