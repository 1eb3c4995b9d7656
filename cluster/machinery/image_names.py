"""Parses image references, with the grammar of the distribution project.

This module performs no I/O.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace

HOST_NAME = "raykube.dev/host-files"
"""The image name with which a pod requests the host's files. No registry has it."""
DEFAULT_REGISTRY = "docker.io"
_OFFICIAL = "library/"
_NAME_SIZE_MAX = 255
_SIMILARITY_MIN = 0.75

_PART = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_REPOSITORY = re.compile(rf"{_PART}(?:/{_PART})*")
_LABEL = r"[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?"
_REGISTRY = re.compile(rf"(?:{_LABEL}(?:\.{_LABEL})*|\[[0-9a-fA-F:]+\])(?::[0-9]{{1,5}})?")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")


class InvalidName(ValueError):
    """The text is not a valid image reference."""


@dataclass(frozen=True)
class Reference:
    """An image reference with a `tag`, a `digest` ("sha256:HEX") or both.

    If both are present, the digest takes precedence.
    """

    registry: str
    repository: str
    tag: str = ""
    digest: str = ""

    @property
    def name(self) -> str:
        """The name without tag and digest, such as docker.io/library/busybox."""
        return f"{self.registry}/{self.repository}"

    @property
    def tagged(self) -> str:
        return f"{self.name}:{self.tag}" if self.tag else ""

    @property
    def wanted(self) -> str:
        """The digest or tag to request from the registry."""
        return self.digest or self.tag

    @property
    def familiar(self) -> str:
        """The reference, without the prefix of an official image: busybox:1."""
        is_official = self.repository.count("/") == 1 and self.registry == DEFAULT_REGISTRY
        prefix = f"{DEFAULT_REGISTRY}/{_OFFICIAL}" if is_official else ""
        return str(self).removeprefix(prefix)

    def with_digest(self, digest: str) -> Reference:
        return replace(self, digest=digest)

    def __str__(self) -> str:
        tag = f":{self.tag}" if self.tag else ""
        return f"{self.name}{tag}" + (f"@{self.digest}" if self.digest else "")


def parse(text: str) -> Reference:
    """Parse an image reference. Raises InvalidName.

    Short names are expanded, so `busybox` becomes docker.io/library/busybox:latest.
    """
    head, at, digest = text.partition("@")
    if at and not is_digest(digest):
        raise InvalidName(f"{text!r}: the digest must be sha256: and 64 hexadecimal digits")
    registry, path = _split_registry(head)
    repository, colon, tag = path.partition(":")
    if colon and not _TAG.fullmatch(tag):
        raise InvalidName(f"{text!r}: invalid tag")
    if not _REPOSITORY.fullmatch(repository):
        raise InvalidName(f"{text!r}: invalid repository name (lower case, digits and . _ - only)")
    if registry == DEFAULT_REGISTRY and "/" not in repository:
        repository = _OFFICIAL + repository
    if len(registry) + 1 + len(repository) > _NAME_SIZE_MAX:
        raise InvalidName(f"the name is longer than {_NAME_SIZE_MAX} characters")
    return Reference(registry, repository, tag or ("" if digest else "latest"), digest)


def _split_registry(head: str) -> tuple[str, str]:
    """Split a name into registry and repository.

    The first component is the registry only if it looks like a host, for example because it has a
    dot or a port, or is localhost.
    """
    first, slash, rest = head.partition("/")
    is_host = "." in first or ":" in first or first == "localhost" or first != first.lower()
    if not slash or not is_host:
        return DEFAULT_REGISTRY, head
    if not _REGISTRY.fullmatch(first):
        raise InvalidName(f"{head!r}: invalid registry {first!r}")
    return (DEFAULT_REGISTRY if first in ("index.docker.io", "docker.io") else first), rest


def find_similar(missing: Reference, names: Iterable[str]) -> str:
    """Return the name that the user may have meant by a missing image, or "".

    Only the last components are compared, because unrelated images share registries and tags.
    """
    candidates = []
    for name in map(parse, names):
        if name == missing:
            return ""
        likeness = _likeness(missing.repository.split("/")[-1], name.repository.split("/")[-1])
        if likeness >= _SIMILARITY_MIN:
            candidates.append((likeness, _likeness(str(missing), str(name)), name.familiar))
    return max(candidates)[-1] if candidates else ""


def _likeness(first: str, second: str) -> float:
    return difflib.SequenceMatcher(None, first, second).ratio()


def is_digest(text: str) -> bool:
    return _DIGEST.fullmatch(text) is not None
