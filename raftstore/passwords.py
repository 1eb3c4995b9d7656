"""Hashes passwords. Hashing happens before replication, because the salt is random.

The hashes use bcrypt in etcd's format, so passwords remain valid after a migration to or from etcd.
"""

from __future__ import annotations

import bcrypt

COST = 10
"""2^10 rounds, about 50 ms: the default of etcd's `--bcrypt-cost`."""
_MAX_BYTES = 72
"""bcrypt ignores the rest of a longer password."""


def hash_password(password: str) -> bytes:
    return bcrypt.hashpw(_cut(password), bcrypt.gensalt(COST, prefix=b"2a"))


def matches(password: str, hashed: bytes) -> bool:
    """Return whether `password` has this hash. An empty hash never matches."""
    try:
        return bool(hashed) and bcrypt.checkpw(_cut(password), hashed)
    except ValueError:  # A damaged backup can contain an invalid hash.
        return False


def _cut(password: str) -> bytes:
    return password.encode()[:_MAX_BYTES]
