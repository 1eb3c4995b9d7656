"""SPDY protocol errors."""

from __future__ import annotations


class SpdyError(Exception):
    """The peer violated the protocol or a limit, so the connection must be closed."""
