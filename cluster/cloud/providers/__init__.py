"""The cloud providers. Each module has a function `provider(context) -> Provider`.

A module may also define `check(config)`, which raises ValueError for an invalid `--cloud-config`.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable, Mapping
from types import ModuleType
from typing import Any, cast

from cluster.cloud.interface import Provider
from cluster.controllers.framework import Context

OWN = ("aws", "local", "ray")


def find(name: str) -> Callable[[Context], Provider]:
    """Return a built-in provider, or your own by its full module name. Raises ValueError."""
    try:
        return cast(Callable[[Context], Provider], _module(name).provider)
    except AttributeError:
        raise ValueError(f"cloud provider {name}: the module has no function `provider`") from None


def check(name: str, config: Mapping[str, Any]) -> None:
    """Validate a provider's `--cloud-config`. Raises ValueError."""
    module = _module(name) if name else None
    if module is None or not hasattr(module, "check"):
        raise ValueError(f"the cloud provider {name or 'none'} has no settings")
    module.check(config)


def _module(name: str) -> ModuleType:
    try:
        return importlib.import_module(f"{__name__}.{name}" if name in OWN else name)
    except ImportError as error:
        known = ", ".join(OWN)
        text = f"there is no cloud provider {name} ({error})"
        raise ValueError(f"{text}: choose one of {known}, or name a module") from error
