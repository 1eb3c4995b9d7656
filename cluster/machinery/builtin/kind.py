"""The definition of a built-in kind, which each module of this package provides."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cluster.machinery.meta import Object

if TYPE_CHECKING:  # Importing their packages would import this module.
    from cluster.machinery.printing.columns import Printer
    from cluster.machinery.strategy import Strategy
    from cluster.machinery.validation.field import ErrorList


@dataclass(frozen=True, slots=True, kw_only=True)
class BuiltIn:
    """The defaults, validation, write strategy and table columns of a built-in kind.

    Each kind's module exports `KINDS`, which has one instance per resource key.
    """

    strategy: Strategy | None = None
    """None if objects of this kind are not stored."""
    apply_defaults: Callable[[Object], None] | None = None
    """Sets defaults in place. It is idempotent."""
    validate: Callable[[Object, ErrorList], None] | None = None
    validate_update: Callable[[Object, Object, ErrorList], None] | None = None
    """Called with the new and the old object on update, in addition to `validate`."""
    validate_new: Callable[[Object, ErrorList], None] | None = None
    """Called on create, instead of `validate`."""
    validate_write: Callable[[Object, Object, ErrorList, str], None] | None = None
    """Called on update instead of the other validators. The last argument is the subresource."""
    printer: Printer | None = None
    """If None, tables show the name and the creation time."""
    warning: str = ""
    """A warning for clients that use the resource."""
