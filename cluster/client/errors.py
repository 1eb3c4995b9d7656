"""Transport errors. An error response from a server is a `status.ApiError` instead."""

from __future__ import annotations


class ClientError(Exception):
    """Base class of transport errors."""


class Unreachable(ClientError):
    """No server could be reached, so the request was not sent."""


class UnknownOutcome(ClientError):
    """The request was sent but no response arrived, so it may or may not have been executed."""


class Closed(ClientError):
    """The client was closed before or during the request."""
