"""Describes JSON errors with the messages of Go's decoder."""

from __future__ import annotations

import json
import re
from typing import Any

_KEY = "looking for beginning of object key string"
_WORDS = {
    "Expecting value": "looking for beginning of value",
    "Expecting property name enclosed in double quotes": _KEY,
    "Illegal trailing comma before end of object": _KEY,
    "Illegal trailing comma before end of array": "looking for beginning of value",
    "Expecting ':' delimiter": "after object key",
    "Extra data": "after top-level value",
    "Invalid control character at": "in string literal",
}
_STRING = re.compile(r'"(?:\\.|[^"\\])*"')
_BRACKET = re.compile(r"[][{}]")


def of_object(text: bytes) -> str:
    """Return Go's error message for JSON text, or "" if the text is a valid object or null."""
    try:
        found = json.loads(text.decode(errors="replace"), parse_int=float)
    except json.JSONDecodeError as error:
        return _said(error)
    except (ValueError, RecursionError):
        return "invalid JSON"
    return "" if found is None or isinstance(found, dict) else _other_type(found)


def _other_type(found: Any) -> str:
    kinds = {bool: "bool", int: "number", float: "number", str: "string", list: "array"}
    kind = kinds[type(found)]
    return f"json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}"


def _said(error: json.JSONDecodeError) -> str:
    if error.msg.startswith("Unterminated") or not error.doc[error.pos :].strip():
        return "unexpected end of JSON input"
    words = _WORDS.get(error.msg)
    if error.msg == "Expecting ',' delimiter":
        words = "after " + _last_of(error.doc[: error.pos])
    char = error.doc[error.pos]
    quotes = {"'": r"\'", '"': '"'}
    shown = quotes.get(char) or json.dumps(char, ensure_ascii=False)[1:-1]
    return f"invalid character '{shown}' {words or 'in string literal'}"


def _last_of(text: str) -> str:
    """Describe the last element of the innermost open list or object."""
    open_: list[str] = []
    for bracket in _BRACKET.findall(_STRING.sub("", text)):
        if bracket in "[{":
            open_.append(bracket)
        else:
            open_.pop()
    return "array element" if open_[-1] == "[" else "object key:value pair"
