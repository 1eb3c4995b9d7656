"""Converts byte fields to and from the base64 text that represents them in JSON."""

from __future__ import annotations

import base64

import pybase64


def encode(data: bytes) -> str:
    return pybase64.b64encode_as_string(data)


def unwrap(text: str) -> str:
    """Remove line breaks, which Go's decoder ignores."""
    has_breaks = "\n" in text or "\r" in text  # This scans much faster than `replace`.
    return text.replace("\r", "").replace("\n", "") if has_breaks else text


def decode(text: str) -> bytes:
    """Decode text that may contain line breaks. Raises ValueError."""
    try:
        return pybase64.b64decode(text, validate=True)
    except ValueError:
        # The standard library allows excess padding, so stored objects may have it.
        return base64.b64decode(unwrap(text), validate=True)
