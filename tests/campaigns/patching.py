"""Injects deliberate bugs by temporarily replacing attributes."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any
from unittest import mock

Patch = Callable[[], contextlib.AbstractContextManager[Any]]


def replace(owner: Any, name: str, make: Callable[[Any], Any]) -> Patch:
    """Return a patch that replaces `owner.name` by `make(original)`."""
    return lambda: mock.patch.object(owner, name, make(getattr(owner, name)))


def several(*patches: Patch) -> Patch:
    """Combine patches, for a bug that needs changes in several places."""

    def plant() -> contextlib.AbstractContextManager[Any]:
        stack = contextlib.ExitStack()
        for patch in patches:
            stack.enter_context(patch())
        return stack

    return plant
