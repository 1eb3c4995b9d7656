"""Encryption providers with upstream's names and storage format.

A stored value is `k8s:enc:NAME:v1:KEY:` followed by the ciphertext, so a store and its keys can be
moved between kube-apiserver and this server. With aesgcm, each value is also bound to its key in
the store.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

import nacl.secret
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import padding
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.exceptions import CryptoError

START = b"k8s:enc:"
NONCE_BYTES, BLOCK_BYTES = 12, 16
KEY_BYTES = (16, 24, 32)
KINDS = ("aesgcm", "aescbc", "secretbox", "identity", "kms")
RandomBytes = Callable[[int], bytes]


class Undecryptable(Exception):
    """The value was encrypted with another key, or it is corrupt."""


class Provider(Protocol):
    """Encrypts and decrypts stored values.

    Every value that a provider writes starts with its `prefix`, which is empty for unencrypted
    values.
    """

    @property
    def prefix(self) -> bytes: ...

    def seal(self, key: bytes, plain: bytes) -> bytes: ...

    def open(self, key: bytes, sealed: bytes) -> bytes: ...


class Identity:
    """A provider that stores values unencrypted."""

    prefix = b""

    def seal(self, key: bytes, plain: bytes) -> bytes:
        return plain

    def open(self, key: bytes, sealed: bytes) -> bytes:
        return sealed


@dataclass(frozen=True)
class AesGcm:
    """Authenticated encryption with AES-GCM and a random nonce for each value.

    With random nonces, a key should be rotated before it has encrypted 2^32 values (NIST SP
    800-38D, 8.3).
    """

    prefix: bytes
    cipher: AESGCM
    random: RandomBytes

    def seal(self, key: bytes, plain: bytes) -> bytes:
        nonce = self.random(NONCE_BYTES)
        return self.prefix + nonce + self.cipher.encrypt(nonce, plain, key)

    def open(self, key: bytes, sealed: bytes) -> bytes:
        body = sealed[len(self.prefix) :]
        try:
            return self.cipher.decrypt(body[:NONCE_BYTES], body[NONCE_BYTES:], key)
        except (InvalidTag, ValueError) as error:
            raise Undecryptable("wrong encryption key or corrupt value") from error


@dataclass(frozen=True)
class AesCbc:
    """Unauthenticated encryption with AES-CBC, for compatibility with existing stores."""

    prefix: bytes
    secret: bytes
    random: RandomBytes

    def seal(self, key: bytes, plain: bytes) -> bytes:
        start = self.random(BLOCK_BYTES)
        padder = padding.PKCS7(8 * BLOCK_BYTES).padder()
        encryptor = Cipher(algorithms.AES(self.secret), modes.CBC(start)).encryptor()
        padded = padder.update(plain) + padder.finalize()
        return self.prefix + start + encryptor.update(padded) + encryptor.finalize()

    def open(self, key: bytes, sealed: bytes) -> bytes:
        body = sealed[len(self.prefix) :]
        start, rest = body[:BLOCK_BYTES], body[BLOCK_BYTES:]
        try:
            decryptor = Cipher(algorithms.AES(self.secret), modes.CBC(start)).decryptor()
            unpadder = padding.PKCS7(8 * BLOCK_BYTES).unpadder()
            padded = decryptor.update(rest) + decryptor.finalize()
            return unpadder.update(padded) + unpadder.finalize()
        except ValueError as error:
            raise Undecryptable("wrong encryption key or corrupt value") from error


@dataclass(frozen=True)
class SecretBox:
    """Encryption with NaCl's XSalsa20 and Poly1305. The nonces are long enough to be random."""

    prefix: bytes
    box: nacl.secret.SecretBox
    random: RandomBytes

    def seal(self, key: bytes, plain: bytes) -> bytes:
        return self.prefix + bytes(self.box.encrypt(plain, self.random(self.box.NONCE_SIZE)))

    def open(self, key: bytes, sealed: bytes) -> bytes:
        try:
            return bytes(self.box.decrypt(sealed[len(self.prefix) :]))
        except (CryptoError, ValueError) as error:
            raise Undecryptable("wrong encryption key or corrupt value") from error


def make(kind: str, name: str, secret: bytes, random: RandomBytes) -> Provider:
    """Create a provider. Raises ValueError if the kind is unknown or the key has the wrong size."""
    if kind not in KINDS:
        raise ValueError(f"encryption provider {kind!r} is not supported: {', '.join(KINDS)}")
    if kind == "secretbox" and len(secret) != nacl.secret.SecretBox.KEY_SIZE:
        raise ValueError(f"key {name!r} of secretbox must have 32 bytes")
    if len(secret) not in KEY_BYTES:
        raise ValueError(f"key {name!r} of {kind} must have 16, 24 or 32 bytes")
    prefix = START + f"{kind}:v1:{name}:".encode()
    if kind == "secretbox":
        return SecretBox(prefix, nacl.secret.SecretBox(secret), random)
    if kind == "aesgcm":
        return AesGcm(prefix, AESGCM(secret), random)
    return AesCbc(prefix, secret, random)
