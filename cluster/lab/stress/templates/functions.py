"""The functions of templates: Go's built-in ones, and a subset of Sprig's and kube-burner's."""

from __future__ import annotations

import base64
import functools
import hashlib
import json
import math
import operator
import random
import re
import string
import uuid
from collections.abc import Callable, Mapping
from itertools import pairwise
from typing import Any

SIZE_MAX = 4 << 20
_VERB = re.compile(r"%([-+0 ]*\d{0,4}(?:\.\d{1,2})?)(.?)")


def bounded(value: Any) -> Any:
    """Return `value` unchanged, or raise ValueError if it exceeds the size limit."""
    size, waiting = 0, [value]
    while waiting:
        item = waiting.pop()
        if isinstance(item, int) and item.bit_length() > 63:
            raise ValueError("the result does not fit into 64 bits")
        size = _size(size + 1 + (len(item) if isinstance(item, str) else 0))
        if isinstance(item, list | dict):
            waiting += item.values() if isinstance(item, dict) else item
    return value


def _size(size: int) -> int:
    if size > SIZE_MAX:
        raise ValueError(f"the result is larger than the limit of {SIZE_MAX:,}")
    return size


def text(value: Any) -> str:
    """Format a value as Go's `%v` does."""
    if isinstance(value, bool | None):
        return "<nil>" if value is None else str(value).lower()
    if isinstance(value, list):
        return f"[{' '.join(map(text, value))}]"
    if isinstance(value, Mapping):
        return f"map[{' '.join(f'{key}:{text(value[key])}' for key in sorted(value, key=str))}]"
    return str(value).removesuffix(".0") if isinstance(value, float) else str(value)


def _integer(value: Any) -> int:
    """Convert a value to an integer as Sprig does: strings are parsed, and non-numbers become 0."""
    try:
        return int(value)
    except (ValueError, TypeError):
        return 0


def _arithmetic(combine: Callable[[int, int], int]) -> Callable[..., int]:
    return lambda *values: functools.reduce(combine, map(_integer, values))


def _divide(one: int, other: int) -> int:
    """Divide two integers, rounding towards zero as Go does."""
    return abs(one) // abs(other) * (1 if (one < 0) == (other < 0) else -1)


def _comparable(one: Any, other: Any) -> Any:
    if type(one) is not type(other) and None not in (one, other):
        raise ValueError(f"cannot compare {type(one).__name__} with {type(other).__name__}")
    return other


def _comparison(holds: Callable[[Any, Any], bool]) -> Callable[[Any, Any], bool]:
    return lambda one, other: holds(one, _comparable(one, other))


def _print(*values: Any) -> str:
    """Concatenate values like Go's `print`, with a space between two non-string operands."""
    return "".join(
        " " * (not isinstance(before, str) and not isinstance(value, str)) + text(value)
        for before, value in pairwise(("", *values))
    )


def _printf(form: str, *values: Any) -> str:
    left = [*reversed(values)]

    def formatted(verb: re.Match[str]) -> str:
        flags, letter = verb.groups()
        if letter == "%":
            return "%"
        if not letter or letter not in "svtqdxXof":
            raise ValueError(f"the verb {verb[0]} is not supported")
        if not left:
            raise ValueError(f"no argument is left for {verb[0]}")
        value = left.pop()
        if letter in "svtq":
            return f"%{flags}s" % (_quote(value) if letter == "q" else text(value))
        return str(verb[0] % value)

    result = _VERB.sub(formatted, form)
    if left:
        raise ValueError("there are more arguments than verbs")
    return result


def _quote(*values: Any) -> str:
    return " ".join(json.dumps(text(v), ensure_ascii=False) for v in values if v is not None)


def _index(value: Any, *keys: Any) -> Any:
    for key in keys:
        if isinstance(value, list) and key < 0:
            raise ValueError("list index out of range")
        value = value.get(key) if isinstance(value, Mapping) else value[key]
    return value


def _replace(old: str, new: str, value: str) -> str:
    _size(value.count(old) * len(new))
    return value.replace(old, new)


def _indent(width: int, value: str) -> str:
    margin = " " * _size(width)
    return margin + _replace("\n", "\n" + margin, value)


def _join(separator: str, items: list[Any]) -> str:
    _size(len(separator) * len(items))
    return separator.join(map(text, items))


def _numbers(start: int, stop: int, step: int) -> list[int]:
    numbers = range(start, stop, step) if step else range(0)
    _size(len(numbers))
    return [*numbers]


def _random(alphabet: str) -> Callable[[int], str]:
    return lambda length: "".join(random.choices(alphabet, k=_size(length)))


def _addresses(addresses: str, iteration: int, count: int) -> str:
    found = addresses.split(" ")
    return " ".join(found[iteration * count + number] for number in range(count))


FUNCTIONS: Mapping[str, Callable[..., Any]] = {
    # The renderer has already returned early if an operand of `and` or `or` decides the result.
    "and": lambda *values: values[-1],
    "or": lambda *values: values[-1],
    "not": operator.not_,
    "eq": lambda one, *others: any(one == _comparable(one, other) for other in others),
    **{name: _comparison(getattr(operator, name)) for name in ("ne", "lt", "le", "gt", "ge")},
    "len": lambda value: len(value.encode() if isinstance(value, str) else value),
    "index": _index,
    "print": _print,
    "printf": _printf,
    "add": _arithmetic(operator.add),
    "add1": lambda value: _integer(value) + 1,
    "sub": _arithmetic(operator.sub),
    "mul": _arithmetic(operator.mul),
    "div": _arithmetic(_divide),
    "mod": _arithmetic(lambda one, other: one - other * _divide(one, other)),
    "min": _arithmetic(min),
    "max": _arithmetic(max),
    **dict.fromkeys(("int", "int64", "atoi"), _integer),
    "until": lambda count: _numbers(0, count, 1 if count >= 0 else -1),
    "untilStep": _numbers,
    "list": lambda *items: [*items],
    "append": lambda items, item: operator.add(items, [item]),
    "first": lambda items: items[0] if items else None,
    "last": lambda items: items[-1] if items else None,
    "has": lambda item, items: item in items,
    "dict": lambda *items: dict(zip(map(text, items[::2]), [*items[1::2], ""], strict=False)),
    "get": lambda mapping, key: mapping.get(key, ""),
    "hasKey": lambda mapping, key: key in mapping,
    "default": lambda fallback, value=None: value or fallback,
    "empty": operator.not_,
    "ternary": lambda yes, no, condition: yes if condition else no,
    "toString": text,
    "toJson": lambda value: json.dumps(value, separators=(",", ":"), sort_keys=True),
    "quote": _quote,
    "upper": str.upper,
    "lower": str.lower,
    "trim": lambda value: value.strip(),
    "trimPrefix": lambda prefix, value: value.removeprefix(prefix),
    "trimSuffix": lambda suffix, value: value.removesuffix(suffix),
    "trunc": lambda length, value: value[:length] if length >= 0 else value[length:],
    "contains": lambda part, value: part in value,
    "hasPrefix": lambda prefix, value: value.startswith(prefix),
    "hasSuffix": lambda suffix, value: value.endswith(suffix),
    "replace": _replace,
    "repeat": lambda count, value: value * (_size(count * len(value)) and count),
    "indent": _indent,
    "nindent": lambda width, value: "\n" + _indent(width, value),
    "join": _join,
    "splitList": lambda separator, value: value.split(separator),
    "b64enc": lambda value: base64.b64encode(value.encode()).decode(),
    "sha256sum": lambda value: hashlib.sha256(value.encode()).hexdigest(),
    "randInt": lambda low, high: random.randrange(low, high),
    "randAlpha": _random(string.ascii_letters),
    "randAlphaNum": _random(string.ascii_letters + string.digits),
    "randNumeric": _random(string.digits),
    "uuidv4": lambda: str(uuid.uuid4()),
    "Binomial": lambda n, k: math.comb(n, k) if min(k, n - k) < 64 else 1 << 64,
    "GetSubnet24": lambda n: f"{((n >> 16) + 1) % 256}.{(n >> 8) % 256}.{n % 256}.0/24",
    "GetIPAddress": _addresses,
}
