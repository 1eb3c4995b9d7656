"""Errors of the machinery itself. Clients get a `status.ApiError`."""

from __future__ import annotations


class MachineryError(Exception):
    """Base class of this package's errors for invalid input."""


class BadRequest(MachineryError):
    """The bytes, text or parameters are malformed (HTTP 400)."""


class TooLarge(MachineryError):
    """An object exceeds a limit of `limits` (HTTP 413)."""


class PatchError(MachineryError):
    """A patch cannot be applied to this document (HTTP 422)."""


class PatchTestFailed(PatchError):
    """A `test` operation of a JSON patch failed."""
