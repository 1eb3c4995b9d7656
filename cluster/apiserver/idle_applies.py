"""Remembers server-side applies that changed nothing.

GitOps tools and operators send the same configuration again and again. As long as the object keeps
its revision, the result of merging and validating it stays the same too.
"""

from __future__ import annotations

import hashlib

from cluster.http.messages import Request

MAX_REMEMBERED = 20_000
"""Per resource. Each entry takes about 150 bytes."""


class IdleApplies:
    """Maps the digest of a request to the revision that it left unchanged.

    An instance belongs to one schema: a changed CRD is served with a new one.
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
    """Hash everything that the merge depends on. The query has the manager and the options."""
    digest = hashlib.blake2b(repr((request.path, request.query)).encode(), digest_size=16)
    digest.update(request.body)
    return digest.digest()
