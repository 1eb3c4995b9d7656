"""Decides whether a pod must verify its credentials to use an image that is present.

As in the upstream kubelet, an image that was pulled with a Secret may be used by pods that have the
same Secret or the same credentials. An image that was pulled anonymously may be used by all pods.
This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from cluster.machinery.image_names import InvalidName, parse

DEFAULT = "NeverVerifyPreloadedImages"
_ALLOWLIST = "NeverVerifyAllowlistedImages"
_SOURCES_MAX = 100
"""The limit per image name. Evicted sources must be verified with the registry again."""
POLICIES = ("NeverVerify", DEFAULT, _ALLOWLIST, "AlwaysVerify")


@dataclass(frozen=True)
class PullSecret:
    """A Secret that a registry accepted, with a hash of its credentials."""

    namespace: str
    name: str
    uid: str
    credentials_hash: str

    @property
    def place(self) -> tuple[str, str, str]:
        return self.namespace, self.name, self.uid


@dataclass(frozen=True)
class PullAccount:
    """A service account for which a credential provider returned credentials."""

    namespace: str
    name: str
    uid: str


Source = PullSecret | PullAccount | None
"""The origin of credentials. None means node-wide credentials or an anonymous pull."""


@dataclass(frozen=True)
class Access:
    """The credentials that grant access to one name of an image."""

    is_public: bool = False
    secrets: tuple[PullSecret, ...] = ()
    accounts: tuple[PullAccount, ...] = ()

    @property
    def is_known(self) -> bool:
        """Whether the image is public or at least one Secret or service account has access to
        it.
        """
        return self.is_public or bool(self.secrets or self.accounts)

    def matching(self, given: Collection[Source]) -> Source:
        """Return the first of a pod's credential sources that has access to the image.

        A Secret also matches if its contents have been rotated since the pull.
        """
        hashes = {secret.credentials_hash for secret in self.secrets}
        places = {secret.place for secret in self.secrets}
        for each in given:
            if isinstance(each, PullAccount) and each in self.accounts:
                return each
            if isinstance(each, PullSecret) and (
                each.credentials_hash in hashes or each.place in places
            ):
                return each
        return None

    def having(self, source: Source) -> Access:
        if source is None or self.is_public:
            return Access(is_public=True)
        if isinstance(source, PullAccount):
            others = [each for each in self.accounts if each != source]
            return replace(self, accounts=(*others, source)[-_SOURCES_MAX:])
        kept = [each for each in self.secrets if each.place != source.place]
        return replace(self, secrets=(*kept, source)[-_SOURCES_MAX:])


@dataclass(frozen=True)
class Verification:
    """The policy for verifying credentials. Raises ValueError for an unknown policy."""

    policy: str = DEFAULT
    allowlist: Sequence[str] = ()
    """Image names without tags. A name with the suffix `/*` matches by prefix."""

    def __post_init__(self) -> None:
        if self.policy not in POLICIES:
            raise ValueError(f"{self.policy!r} is not one of the policies {', '.join(POLICIES)}")
        if self.allowlist and self.policy != _ALLOWLIST:
            raise ValueError(f"the list of preloaded images is for the policy {_ALLOWLIST} only")
        for pattern in self.allowlist:
            _check(pattern)

    def is_wanted(self, image: str, was_pulled: bool) -> bool:
        """Whether a pod must verify its credentials to use this image.

        An image that no kubelet has pulled (`was_pulled` is false) counts as preloaded.
        """
        if self.policy == _ALLOWLIST:
            return not any(_matches(pattern, image) for pattern in self.allowlist)
        return self.policy == "AlwaysVerify" or (self.policy == DEFAULT and was_pulled)


def _check(pattern: str) -> None:
    name = pattern.removesuffix("/*")
    if not name or "*" in name or name != name.strip():
        raise ValueError(f"{pattern!r} is neither an image name nor a prefix that ends in /*")
    if pattern == name and _bare(name) != name:
        raise ValueError(f"{pattern!r}: a tag or digest is not allowed")


def _matches(pattern: str, image: str) -> bool:
    """Whether a pattern matches the image name, either as written or fully qualified."""
    names = {_bare(image), parse(image).name}
    if pattern.endswith("/*"):
        return any(name.startswith(pattern[:-1]) for name in names)
    return pattern in names


def _bare(image: str) -> str:
    """Strip the tag and digest from a name."""
    try:
        parse(image)
    except InvalidName as error:
        raise ValueError(str(error)) from None
    head = image.partition("@")[0]
    folder, slash, last = head.rpartition("/")
    return folder + slash + last.partition(":")[0]
