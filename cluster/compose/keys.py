"""Keys that stay the same for a cluster's lifetime: for certificates, tokens and Secrets."""

from __future__ import annotations

import secrets
from dataclasses import dataclass

from cluster.pki import Authority, KeyPair


@dataclass(frozen=True)
class Keys:
    """A cluster's permanent keys. Certificates, in contrast, are reissued at each start."""

    authority: KeyPair
    accounts: bytes
    """The key that signs service account tokens."""
    encryption: bytes
    """The EncryptionConfiguration for the Secrets in the store."""
    front_proxy: KeyPair
    """The front proxy CA, through which aggregated API servers trust each other."""


def new_keys(cluster: str, encryption: bytes = b"") -> Keys:
    """Generate the keys of a new cluster.

    Pass `encryption` to reuse a backup's encryption config.
    """
    from cluster.machinery import jwt  # `raykube up` starts Ray before it needs this.

    authority = Authority.create(f"raykube-{cluster}-ca")
    return Keys(
        authority.pair,
        jwt.new_signing_key(),
        encryption or _new_encryption(),
        new_front_proxy(cluster),
    )


def new_front_proxy(cluster: str) -> KeyPair:
    return Authority.create(f"raykube-{cluster}-front-proxy-ca").pair


def _new_encryption() -> bytes:
    from cluster.storage.encryption import config

    name, key = secrets.token_hex(4), secrets.token_bytes(32)
    return config.document("aesgcm", name, key, ["secrets"]).encode()
