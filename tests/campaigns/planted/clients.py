"""Bugs in the API client, which all components and the experiment load use."""

from __future__ import annotations

from typing import Any

from campaigns.patching import Patch, replace
from cluster.client import transport


def _always(original: Any) -> Any:
    return property(lambda self: True)


AGAIN = "a write whose answer was lost is sent once more"

PLANTED: dict[str, Patch] = {AGAIN: replace(transport.Request, "idempotent", _always)}

EXPERIMENTS = {"api-answers-lost": AGAIN, "api-server-paused": AGAIN}
