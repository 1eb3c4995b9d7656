"""Encryption at rest, configured by an EncryptionConfiguration in upstream's format.

This package contains the ciphers, the key selection, and a store wrapper that makes encryption
transparent to the rest of the server.
"""

from cluster.storage.encryption.config import load
from cluster.storage.encryption.reloading import following
from cluster.storage.encryption.store import EncryptedStore, Stale

__all__ = ["EncryptedStore", "Stale", "following", "load"]
