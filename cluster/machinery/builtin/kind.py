"""The definition of a built-in kind, which each module of this package provides."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cluster.machinery.meta import Object
from cluster.machinery.validators.kind_rules import KindRules

if TYPE_CHECKING:  # Importing their packages would import this module.
    from cluster.machinery.printing.columns import Printer
    from cluster.machinery.strategy import Strategy


@dataclass(frozen=True, slots=True, kw_only=True)
class BuiltIn(KindRules):
    """The defaults, validation, write strategy and table columns of a built-in kind.

    Each kind's module exports `KINDS`, which has one instance per resource key.
    """

    strategy: Strategy | None = None
    """None if objects of this kind are not stored."""
    apply_defaults: Callable[[Object], None] | None = None
    """Sets defaults in place. It is idempotent."""
    printer: Printer | None = None
    """If None, tables show the name and the creation time."""
    warning: str = ""
    """A warning for clients that use the resource."""

    def __post_init__(self) -> None:
        if self.strategy is not None:
            own = copy.copy(self.strategy)  # Versions of a kind share a strategy, but not rules.
            own.rules = self
            object.__setattr__(self, "strategy", own)
