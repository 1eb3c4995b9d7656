"""Envelope encryption in the format of upstream's KMS v2.

The stored value is `k8s:enc:kms:v2:NAME:` followed by an EncryptedObject, which contains a seed
that the plugin has encrypted. HKDF-SHA256 (RFC 5869, expand only) derives a key for each value from
the seed, with 32 random bytes as the info parameter. The encrypted data consists of the info, the
nonce and the AES-GCM ciphertext.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from google.protobuf.message import DecodeError

from cluster.storage.encryption.kms_pb2 import EncryptedObject
from cluster.storage.encryption.providers import NONCE_BYTES, RandomBytes, Undecryptable

SEED_BYTES, INFO_BYTES, KEY_BYTES = 32, 32, 32
AES_GCM_KEY, HKDF_SEED = 0, 1
"""Kinds of EncryptedObject: the source is the key itself (as older servers wrote), or a seed."""


@dataclass(frozen=True)
class Source:
    """An encrypted seed as it is stored with a value. Only the plugin can decrypt it."""

    encrypted: bytes
    key_id: str
    annotations: tuple[tuple[str, bytes], ...] = ()
    kind: int = HKDF_SEED


@dataclass(frozen=True)
class Seed:
    """A seed in both its encrypted and its plain form."""

    source: Source
    secret: bytes = field(repr=False)


def source_of(sealed: bytes) -> tuple[Source, bytes]:
    """Return the encrypted seed and the encrypted data of a value. Raises Undecryptable."""
    found = EncryptedObject()
    try:
        found.ParseFromString(sealed)
    except DecodeError as error:
        raise Undecryptable("not an EncryptedObject") from error
    annotations = tuple(sorted(found.annotations.items()))
    source = Source(
        found.encryptedDEKSource, found.keyID, annotations, found.encryptedDEKSourceType
    )
    return source, found.encryptedData


def seal(seed: Seed, key: bytes, plain: bytes, random: RandomBytes) -> bytes:
    """Encrypt a value into an EncryptedObject, with its store key as authenticated data."""
    info, nonce = random(INFO_BYTES), random(NONCE_BYTES)
    data = AESGCM(_derived(seed.secret, info)).encrypt(nonce, plain, key)
    sealed = EncryptedObject(
        encryptedData=info + nonce + data,
        keyID=seed.source.key_id,
        encryptedDEKSource=seed.source.encrypted,
        annotations=dict(seed.source.annotations),
        encryptedDEKSourceType=seed.source.kind,
    )
    return bytes(sealed.SerializeToString(deterministic=True))


def open_(seed: Seed, key: bytes, data: bytes) -> bytes:
    """Decrypt the data that `source_of` returned. Raises Undecryptable."""
    secret = seed.secret
    if seed.source.kind == HKDF_SEED:
        secret, data = _derived(secret, data[:INFO_BYTES]), data[INFO_BYTES:]
    try:
        return AESGCM(secret).decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], key)
    except (InvalidTag, ValueError) as error:
        raise Undecryptable("wrong encryption key or corrupt value") from error


def _derived(secret: bytes, info: bytes) -> bytes:
    return HKDFExpand(hashes.SHA256(), KEY_BYTES, info).derive(secret)
