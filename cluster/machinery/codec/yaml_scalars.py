"""Resolves plain YAML scalars to numbers, booleans or strings like Kubernetes' YAML reader."""

from __future__ import annotations

import math
import re
from typing import Any, ClassVar

import yaml

from cluster.machinery.errors import BadRequest

_BaseLoader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_BaseDumper: Any = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
_TAG = "tag:yaml.org,2002:"
_TRUE = {"y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON"}
_FALSE = {"n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF"}
KEYWORDS = {*_TRUE, *_FALSE, "null", "Null", "NULL"}
"""The only plain scalars that start with a letter and are not strings."""
_PLAIN = {
    "bool": ("yYnNtTfFoO", re.compile(f"^(?:{'|'.join(_TRUE | _FALSE)})$")),
    "int": (
        "+-0123456789",
        re.compile(r"^[-+]?(?:0[xX]_*[\da-fA-F][\da-fA-F_]*|0[bB]_*[01][01_]*|0(?:[oO]_*[0-7])?[0-7_]*"
                   r"|[1-9][\d_]*)$"),
    ),
    "float": (
        "+-.0123456789",
        re.compile(r"^[-+]?(?:(?:\.\d+|\d[\d_]*\.[\d_]*)(?:[eE][-+]?\d+)?|\.(?:inf|Inf|INF))$"
                   r"|^\.(?:nan|NaN|NAN)$|^[-+]?\d[\d_]*(?:[eE][-+]?\d+)?$"),
    ),
    "null": ("~nN", re.compile("^(?:~|null|Null|NULL)$")),
    "merge": ("<", re.compile("^<<$")),
}  # fmt: skip
"""Resolvers by first character, in order. Everything else is a string.

Unlike in YAML 1.1, `12:30` and dates are strings, and 1e3 and 08 are numbers.
"""


class Loader(_BaseLoader):  # type: ignore[misc]
    yaml_implicit_resolvers: ClassVar[dict[str, list[Any]]] = {
        "": [(f"{_TAG}null", re.compile("^$"))]
    }


for _kind, (_firsts, _pattern) in _PLAIN.items():
    Loader.add_implicit_resolver(_TAG + _kind, _pattern, list(_firsts))


def _bool(_loader: Any, node: Any) -> bool | str:
    return node.value in _TRUE if node.value in _TRUE | _FALSE else str(node.value)


def _int(_loader: Any, node: Any) -> int:
    """Parse an integer. A leading zero means octal."""
    text = node.value.replace("_", "")
    digits = text.lstrip("+-")
    octal = len(digits) > 1 and digits.isdigit() and digits[0] == "0"
    return int(text, 8 if octal else 0)


def _number(_loader: Any, node: Any) -> float | int | str:
    """Parse a float. A whole number becomes an int, as in JSON: 1.5e3 is 1500."""
    value = float(re.sub(r"\.(?=inf|nan)", "", node.value.replace("_", "").lower()))
    if math.isinf(value) and "inf" not in node.value.lower():
        return str(node.value)  # As in Go, a number that is out of range is a string.
    return int(value) if value.is_integer() and abs(value) < 2**63 else value


for _kind, _construct in {"bool": _bool, "int": _int, "float": _number}.items():
    Loader.add_constructor(_TAG + _kind, _construct)
Loader.add_constructor(f"{_TAG}null", lambda _loader, _node: None)
Loader.add_constructor(f"{_TAG}merge", lambda _loader, node: node.value)


class ConfigLoader(Loader):
    """Reads 12e45 and 08 as strings: earlier releases wrote such random names without quotes."""


ConfigLoader.add_constructor(
    f"{_TAG}float",
    lambda loader, node: node.value if node.value.isalnum() else _number(loader, node),
)


class Dumper(_BaseDumper):  # type: ignore[misc]
    """A YAML dumper that quotes every string that a YAML parser might read as another type."""


for _kind, (_firsts, _pattern) in _PLAIN.items():
    Dumper.add_implicit_resolver(_TAG + _kind, _pattern, list(_firsts))


def to_json(value: Any) -> Any:
    """Convert all mapping keys to strings, as JSON requires: `1: x` becomes `"1": "x"`."""
    if isinstance(value, dict):
        return {_key(key): to_json(item) for key, item in value.items()}
    if isinstance(value, list):
        return [to_json(item) for item in value]
    if isinstance(value, bytes):
        raise BadRequest("binary YAML values are not supported")
    if isinstance(value, set):
        raise BadRequest("YAML sets are not supported; use a mapping or a sequence")
    if isinstance(value, int) and not -(2**63) <= value < 2**64:
        value = _float(value)
    if isinstance(value, float) and not math.isfinite(value):
        raise BadRequest(f"error converting YAML to JSON: unsupported value: {value}")
    return value


def _float(value: int) -> float:
    """Convert an integer beyond 64 bits to a float, as the JSON decoder does."""
    try:
        return float(value)
    except OverflowError:
        return math.inf if value > 0 else -math.inf


def _key(key: Any) -> str:
    if isinstance(key, bool):
        return "true" if key else "false"
    return "null" if key is None else str(key)


def plain(text: str) -> Any:
    """Return the value of an unquoted scalar. Raises ValueError or BadRequest."""
    for tag, pattern in Loader.yaml_implicit_resolvers.get(text[:1], ()):
        if pattern.match(text):
            return to_json(Loader.yaml_constructors[tag](None, yaml.ScalarNode(tag, text)))
    return text
