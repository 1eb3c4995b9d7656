"""Generates the behaviour of a registry from a seed.

The first seeds each change one option, and later seeds combine the options at random.
"""

from __future__ import annotations

import random
from dataclasses import asdict, dataclass

_STATUSES = (400, 401, 403, 404, 408, 429, 500, 502, 503, 504)
OPTIONS = {
    "auth": [
        "basic",
        "anonymous-token",
        "token-by-get",
        "token-by-post",
        "identity-token",
        "access-token-field",
        "expiring-token",
    ],
    "challenge": ["no-scope", "wrong-scope", "two-scopes", "upper-case", "after-negotiate"],
    "redirect": ["blobs-302", "blobs-307", "relative", "eight-hops", "to-token-registry"],
    "mirror": ["serves", "prefix", "v2", "project", "needs-ns", "404", "503", "down", "no-blobs"],
    "head": ["405", "no-digest"],
    "transfer": ["chunked", "cut-once", "cut-once-without-ranges", "charset"],
    "format": ["docker", "no-media-type", "no-layers", "repeated-layer", "sha512-unrelated"],
    "index": ["platforms", "attestation", "nested", "no-platform", "variants", "alias", "32-bit"],
    "reference": ["digest", "tag-and-digest"],
    "fault": [
        *(f"{stage}-{status}" for stage in ("manifests", "blobs", "token") for status in _STATUSES),
        "once-408",
        "once-429",
        "explained-429",
        "wrong-password",
        "no-credentials",
        "refused",
        "redirect-loop",
        "corrupt-blob",
        "html-page",
        "other-platform",
        "missing-diff-id",
        "helm-chart",
    ],
}
_SINGLE = [{name: value} for name, values in OPTIONS.items() for value in values]


@dataclass(frozen=True)
class RegistryCase:
    """One value of each of `OPTIONS`, or "" for the usual behaviour."""

    auth: str = ""
    challenge: str = ""
    redirect: str = ""
    mirror: str = ""
    head: str = ""
    transfer: str = ""
    format: str = ""
    index: str = ""
    reference: str = ""
    fault: str = ""

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in asdict(self).items() if value)


def generate(seed: int) -> RegistryCase:
    draw = random.Random(seed)
    options = {name: draw.choice(values) for name, values in OPTIONS.items() if draw.random() < 0.4}
    if seed < len(_SINGLE):
        options = dict(_SINGLE[seed])
    fault = options.get("fault", "")
    if "challenge" in options or fault.startswith(("token", "wrong-password", "no-credentials")):
        options.setdefault("auth", "token-by-get")
    return RegistryCase(**options)
