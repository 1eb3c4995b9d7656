"""Encodes and decodes JSON."""

from __future__ import annotations

import json
import json.scanner
import re
from contextvars import ContextVar
from functools import cache
from typing import Any

import orjson

from cluster.machinery import limits
from cluster.machinery.errors import BadRequest

_ESCAPES = ((b"&", b"\\u0026"), (b"<", b"\\u003c"), (b">", b"\\u003e"))

_SAMPLE_BYTES = 1024
_SURROGATE_ESCAPE = re.compile(
    r"(?P<valid>\\\\|\\u[dD][89abAB]\w\w\\u[dD][c-fC-F]\w\w)|\\u[dD][89a-fA-F][0-9a-fA-F]{2}"
)
"""Escaped backslashes and surrogate pairs match too, so that no match starts inside them."""
_REPLACEMENT = "\N{REPLACEMENT CHARACTER}"
_INVALID_BYTES = dict.fromkeys(range(0xDC80, 0xDD00), _REPLACEMENT)

YIELD_GIL: ContextVar[bool] = ContextVar("yield_gil", default=False)
"""Set in worker threads: `loads` must not hold the GIL for long there."""
MAX_ORJSON_TOKENS = 150_000
"""orjson decodes this many tokens in at most about 50 ms."""


def same(one: Any, other: Any) -> bool:
    """Return whether two values are equal as JSON. Unlike with `==`, `true` differs from 1."""
    if one is other or one != other:
        return one is other
    try:
        texts = [orjson.dumps(value, option=orjson.OPT_SORT_KEYS) for value in (one, other)]
    except orjson.JSONEncodeError:  # An integer has more than 64 bits.
        return True
    return texts[0] == texts[1]


def count(text: bytes, characters: bytes) -> int:
    """Count the bytes of `text` that are among `characters`."""
    middle = len(text) // 2
    if middle > _SAMPLE_BYTES and b"," not in text[middle : middle + _SAMPLE_BYTES]:
        # The text is probably one long string. `replace` skips it faster than `translate`.
        return sum(len(text) - len(text.replace(b"%c" % each, b"")) for each in characters)
    return len(text.translate(None, _all_except(characters)))


@cache
def _all_except(characters: bytes) -> bytes:
    return bytes(range(256)).translate(None, characters)


def tokens(text: bytes) -> int:
    """Estimate the number of keys and values in JSON text.

    Punctuation inside strings can make the estimate too high, but never too low.
    """
    return count(text, b"[{,:")


def loads(text: bytes) -> Any:
    """Decode JSON text without checking its depth. Raises ValueError."""
    if len(text) > MAX_ORJSON_TOKENS and YIELD_GIL.get() and tokens(text) > MAX_ORJSON_TOKENS:
        return _loads_in_python(text)
    return orjson.loads(text)


def _loads_in_python(text: bytes) -> Any:
    """Decode JSON in pure Python. This is ten times slower than orjson but can release the GIL."""
    decoder: Any = python_decoder(
        parse_int=orjson.loads, parse_float=orjson.loads, parse_constant=orjson.loads
    )
    try:
        value = decoder.decode(text.decode())
    except RecursionError:
        raise ValueError(f"nested more than {limits.MAX_DEPTH} deep") from None
    if b"\\ud" in text or b"\\uD" in text:
        try:
            orjson.dumps(value)
        except TypeError as error:  # The standard library accepts unpaired surrogates.
            raise ValueError(str(error)) from error
    return value


def python_decoder(**hooks: Any) -> json.JSONDecoder:
    """Return a pure-Python JSON decoder, which lets other threads run while it decodes."""
    decoder: Any = json.JSONDecoder(**hooks)
    decoder.scan_once = json.scanner.py_make_scanner(decoder)  # type: ignore[attr-defined]
    return decoder  # type: ignore[no-any-return]


def decode(body: bytes) -> dict[str, Any]:
    """Decode a JSON object. Raises BadRequest for anything else.

    As in Go, the last of duplicate keys wins.
    """
    return as_object(decode_any(body))


def decode_response(body: bytes) -> dict[str, Any]:
    """Decode a JSON object from an API server. Raises BadRequest for anything else.

    There is no depth check, because a list or a watch event wraps objects that may already have the
    maximum depth.
    """
    return as_object(_parse(body))


def decode_any(body: bytes) -> Any:
    """Decode any JSON value, such as the list of a JSON patch. Raises BadRequest if invalid."""
    value = _parse(body)
    if _may_be_too_deep(body, value) and limits.is_too_deep(value):
        raise BadRequest(f"invalid JSON: nested more than {limits.MAX_DEPTH} deep")
    return value


def decode_request(body: bytes) -> Any:
    """Decode like `decode_any`, but replace invalid UTF-8 and lone surrogates, as Go does."""
    try:
        return decode_any(body)
    except BadRequest:
        text = body.decode(errors="surrogateescape").translate(_INVALID_BYTES)
        repaired = _SURROGATE_ESCAPE.sub(
            lambda match: match["valid"] or _REPLACEMENT, text
        ).encode()
        if repaired == body:
            raise
    return decode_any(repaired)


def _parse(body: bytes) -> Any:
    try:
        return loads(body)
    except ValueError as error:
        raise BadRequest(f"invalid JSON: {error}") from error


def as_object(value: Any) -> dict[str, Any]:
    """Return a decoded value. Raises BadRequest unless it is an object."""
    if not isinstance(value, dict):
        raise BadRequest("the body must be a JSON object")
    return value


def _may_be_too_deep(text: bytes, value: Any) -> bool:
    """Rule out most values without walking them, with the help of orjson's own depth limit."""
    if count(text, b"[{") < limits.MAX_DEPTH:
        return False
    return not (_HAS_DEPTH_LIMIT and _is_encodable(value, _EXTRA_LEVELS))


def _is_encodable(value: Any, extra_levels: int) -> bool:
    for _ in range(extra_levels):
        value = [value]
    try:
        orjson.dumps(value)
    except orjson.JSONEncodeError:
        return False
    return True


_EXTRA_LEVELS = 16
_HAS_DEPTH_LIMIT = not _is_encodable(0, limits.MAX_DEPTH - 1 + _EXTRA_LEVELS)


def escaped(text: bytes) -> bytes:
    """Escape JSON text as Go does, because some clients compare raw JSON fields as text."""
    for character, escape in _ESCAPES:
        if character[0] in text:  # A search for one integer is much faster than for bytes.
            text = text.replace(character, escape)
    return text


def encode(obj: Any) -> bytes:
    """Encode a value as compact JSON, preserving the order of keys."""
    return orjson.dumps(obj)
