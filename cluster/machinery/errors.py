"""The exceptions that this package raises. Clients receive a `status.ApiError` instead."""

from __future__ import annotations


class MachineryError(Exception):
    """Base class of this package's errors for invalid input."""


class BadRequest(MachineryError):
    """The bytes, text or parameters are malformed (HTTP 400)."""


class TooLarge(MachineryError):
    """An object exceeds one of the size limits in the `limits` module (HTTP 413)."""


class PatchError(MachineryError):
    """A patch cannot be applied to this document (HTTP 422)."""


class PatchTestFailed(PatchError):
    """A `test` operation of a JSON patch failed."""
