"""Validates objects against a structural schema, with every keyword that a CRD may use.

Reasons and messages are those that apiextensions derives from kube-openapi's errors. On update,
unchanged values are not validated again (ratcheting). Items of map lists are matched by their keys.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

import orjson

from cluster.machinery import regex
from cluster.machinery.codec import json_codec
from cluster.machinery.structural import formats
from cluster.machinery.structural.schema import Raw, Structural, join
from cluster.machinery.validators.field import ErrorList

_NO_PATH = "<nil>"
"""The field that upstream reports for anyOf, oneOf and not."""
ABSENT: Any = object()
"""There is no old value to compare with."""
_DUPLICATE = "FieldValueDuplicate"
_CONTAINERS = (dict, list)


class _Check(NamedTuple):
    """A value validation, with the keywords that enable it and the classes that it applies to."""

    keywords: frozenset[str]
    classes: type | tuple[type, ...]
    run: Callable[[Any, Raw, str, ErrorList], None]


def validate(value: Any, node: Structural, errors: ErrorList, old: Any = ABSENT) -> None:
    """Append all errors of an object. `old` is the object that it replaces."""
    start = len(errors)
    _structural(value, node, "", errors, old)
    if old is not ABSENT and any(cause.reason == _DUPLICATE for cause in errors[start:]):
        # As upstream, lists need not be unique in an object that already has a duplicate.
        earlier = ErrorList()
        _structural(old, node, "", earlier, ABSENT)
        if any(cause.reason == _DUPLICATE for cause in earlier):
            errors[start:] = [cause for cause in errors[start:] if cause.reason != _DUPLICATE]


def is_unchanged(new: Any, old: Any, node: Structural | None) -> bool:
    """Compare two values, ignoring the order of lists with `x-kubernetes-list-type: map`."""
    if old == new:
        return json_codec.same(old, new) or _same(old, new)
    if node is None or not node.has_map_lists:
        return False
    if isinstance(new, dict) and isinstance(old, dict) and new.keys() == old.keys():
        schemas, rest = node.properties, node.additional
        return all(is_unchanged(v, old[k], schemas.get(k) or rest) for k, v in new.items())
    if node.list_type == "map" and isinstance(new, list) and isinstance(old, list):
        before = by_keys(old, node)
        pairs = ((item, before.pop(key_of(item, node), ABSENT)) for item in new)
        return len(new) == len(old) and all(is_unchanged(*pair, node.items) for pair in pairs)
    return False


def require_types(value: Any, node: Structural, path: str) -> None:
    """Raise ValueError if a value or one of its children has the wrong JSON type.

    This is the only check that upstream makes in the parts of an apply that it then discards.
    """
    expected, actual = node.raw.get("type"), _kind(value)
    is_number = {expected, actual} == {"integer", "number"}
    if value is not None and expected and expected != actual and not is_number:
        raise ValueError(f"{path}: expected {expected}, got {actual}")
    if isinstance(value, dict):
        for name, item in value.items():
            if (child := node.properties.get(name) or node.additional) is not None:
                require_types(item, child, f"{path}.{name}")
    elif isinstance(value, list) and node.items is not None:
        for at, item in enumerate(value):
            require_types(item, node.items, f"{path}[{at}]")


def _structural(
    value: Any, node: Structural, path: str, errors: ErrorList, old: Any, keyed: str = ""
) -> None:
    """Validate a value and its children against a schema node.

    `keyed` is the same path with map keys in brackets, which errors about duplicates use.
    """
    if old is not ABSENT and not node.root and is_unchanged(value, old, node):
        return
    if node.checks is None:
        node.checks = _checks(node.raw)
    if type(value) is not node.python_type and not _has_type(value, node.raw, path, errors):
        return
    for _, classes, run in node.checks:
        if isinstance(value, classes):
            run(value, node.raw, path, errors)
    if isinstance(value, dict):
        _fields(value, node, path, errors, old, keyed)
    elif isinstance(value, list):
        _list(value, node, path, errors, old, keyed)


def _fields(
    value: dict[str, Any], node: Structural, path: str, errors: ErrorList, old: Any, keyed: str
) -> None:
    properties, additional = node.properties, node.additional
    for name, item in value.items():
        child = properties.get(name) or additional
        if child is None or (node.root and name == "metadata" and child is additional):
            continue
        is_typed = type(item) is child.python_type
        if is_typed and child.checks == () and not isinstance(item, _CONTAINERS):
            continue
        before = old.get(name, ABSENT) if isinstance(old, dict) else ABSENT
        if node.root and name in ("apiVersion", "kind"):  # Upstream never ratchets these fields.
            before = ABSENT
        below = f"{keyed or path}[{name}]" if child is additional else keyed and f"{keyed}.{name}"
        _structural(item, child, join(path, name), errors, before, below)


def _list(
    value: list[Any], node: Structural, path: str, errors: ErrorList, old: Any, keyed: str
) -> None:
    if node.list_type in ("set", "map"):
        _unique(value, node, keyed or path, errors)
    if node.items is None:
        return
    before = by_keys(old, node) if node.list_type == "map" and isinstance(old, list) else {}
    for at, item in enumerate(value):
        earlier = before.get(key_of(item, node), ABSENT) if before else ABSENT
        _structural(item, node.items, f"{path}[{at}]", errors, earlier, keyed and f"{keyed}[{at}]")


def key_of(item: Any, node: Structural) -> bytes:
    """Return the key that identifies an item of a list with `x-kubernetes-list-type: map`."""
    if not isinstance(item, dict):
        return orjson.dumps(item)
    assert node.items is not None
    keys = node.list_map_keys
    return orjson.dumps([item.get(k, _default(node.items, k)) for k in keys])


def _default(node: Structural, name: str) -> Any:
    child = node.properties.get(name)
    return child.raw.get("default") if child is not None else None


def by_keys(items: list[Any], node: Structural) -> dict[bytes, Any]:
    """Index the items of a map-type list by their keys."""
    return {key_of(item, node): item for item in items}


def _unique(value: list[Any], node: Structural, path: str, errors: ErrorList) -> None:
    seen: dict[bytes, int] = {}
    for at, item in enumerate(value):
        by_map = node.list_type == "map"
        found = key_of(item, node) if by_map else orjson.dumps(item, option=orjson.OPT_SORT_KEYS)
        if seen.get(found) == 1:  # Only the first repetition is reported.
            shown = item
            if by_map and isinstance(item, dict):
                shown = {k: item[k] for k in node.list_map_keys if k in item}
            errors.duplicate(f"{path}[{at}]", shown)
        seen[found] = seen.get(found, 0) + 1


def _checks(raw: Raw) -> Sequence[_Check]:
    """Select the value validations that a schema uses."""
    return tuple(check for check in _CHECKS if not check.keywords.isdisjoint(raw))


def _has_type(value: Any, raw: Raw, path: str, errors: ErrorList) -> bool:
    """Check a value's type. Returns False if no further validation applies to the value."""
    int_or_string = bool(raw.get("x-kubernetes-int-or-string"))
    if value is None and (raw.get("nullable") or not (raw.get("type") or int_or_string)):
        return False
    return _type(value, raw, path, errors, int_or_string)


def _refuse_others(value: Mapping[str, Any], raw: Raw, path: str, errors: ErrorList) -> None:
    if raw["additionalProperties"] is not False:
        return
    for name in value.keys() - (raw.get("properties") or {}).keys():
        text = f"{join(path, name)} in body is a forbidden property"
        errors.invalid(path, name, text)


def _nested(value: Any, raw: Raw, path: str, errors: ErrorList) -> None:
    """Validate against a schema inside a junctor, which has only value validations."""
    if not _has_type(value, raw, path, errors):
        return
    for _, classes, run in _checks(raw):
        if isinstance(value, classes):
            run(value, raw, path, errors)
    if isinstance(value, dict):
        additional = raw.get("additionalProperties")
        for name, item in value.items():
            child = (raw.get("properties") or {}).get(name)
            if child is None and isinstance(additional, Mapping):
                child = additional
            if child is not None:
                _nested(item, child, join(path, name), errors)
    elif isinstance(value, list) and isinstance(raw.get("items"), Mapping):
        for at, item in enumerate(value):
            _nested(item, raw["items"], f"{path}[{at}]", errors)


def _kind(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "boolean"
    if isinstance(value, int):
        return "integer"
    if isinstance(value, float):
        return "number"
    if isinstance(value, str):
        return "string"
    return "array" if isinstance(value, list) else "object"


def _type(value: Any, raw: Raw, path: str, errors: ErrorList, int_or_string: bool) -> bool:
    wanted, actual = raw.get("type") or "", _kind(value)
    if int_or_string:
        if actual in ("integer", "string"):
            return True
        wanted = "integer,string"
    if not wanted or wanted == actual or (wanted, actual) == ("number", "integer"):
        return True
    if wanted == "integer" and isinstance(value, float) and value.is_integer():
        return True
    errors.type_invalid(path, shown(value), f'{path} in body must be of type {wanted}: "{actual}"')
    return False


def _enum(value: Any, raw: Raw, path: str, errors: ErrorList) -> None:
    allowed = raw.get("enum")
    if allowed and not any(_same(value, each) for each in allowed):
        shown = [a if isinstance(a, str) else orjson.dumps(a).decode() for a in allowed]
        errors.not_supported(path, value, shown)


def _string(value: str, raw: Raw, path: str, errors: ErrorList) -> None:
    most, least = raw.get("maxLength"), raw.get("minLength")
    if most is not None and len(value) > most:
        errors.too_long(path, int(most))
    if least is not None and len(value) < least:
        errors.invalid(path, value, f"{path} in body should be at least {least} chars long")
    pattern = raw.get("pattern")
    if pattern and not regex.search(pattern, value):
        errors.invalid(path, value, f"{path} in body should match '{pattern}'")
    wanted = raw.get("format")
    if wanted and not formats.holds(wanted, value):
        errors.type_invalid(
            path, value, f"{path} in body must be of type {wanted}: {formats.quoted(value)}"
        )


def _number(value: int | float, raw: Raw, path: str, errors: ErrorList) -> None:
    if isinstance(value, bool):
        return
    most, least = raw.get("maximum"), raw.get("minimum")
    if most is not None and (value >= most if raw.get("exclusiveMaximum") else value > most):
        than = "less than" if raw.get("exclusiveMaximum") else "less than or equal to"
        errors.invalid(path, value, f"{path} in body should be {than} {_plain(most)}")
    if least is not None and (value <= least if raw.get("exclusiveMinimum") else value < least):
        than = "greater than" if raw.get("exclusiveMinimum") else "greater than or equal to"
        errors.invalid(path, value, f"{path} in body should be {than} {_plain(least)}")
    step = raw.get("multipleOf")
    if step and not _multiple(value, step):
        errors.invalid(path, value, f"{path} in body should be a multiple of {_plain(step)}")
    _number_format(value, raw.get("format") or "", path, errors)


def _number_format(value: int | float, wanted: str, path: str, errors: ErrorList) -> None:
    bits = {"int32": 31, "int64": 63}.get(wanted)
    if bits and not -(2**bits) <= value < 2**bits:
        errors.invalid(path, value, f"{path} in body must be of type {wanted}: {_plain(value)}")


def _plain(number: int | float) -> str:
    """Format a number as Go's `%v` formats a float64."""
    return str(int(number)) if float(number).is_integer() and abs(number) < 1e21 else repr(number)


def _multiple(value: int | float, step: int | float) -> bool:
    if isinstance(value, int) and isinstance(step, int):
        return value % step == 0
    ratio = value / step
    return math.isfinite(ratio) and ratio == int(ratio)


def _size(value: Any, raw: Raw, path: str, errors: ErrorList, key: str, word: str) -> None:
    most, least = raw.get(f"max{key}"), raw.get(f"min{key}")
    if most is not None and len(value) > most:
        errors.too_many(path, len(value), int(most))
    if least is not None and len(value) < least:
        errors.invalid(path, len(value), f"{path} in body should have at least {least} {word}")


def _required(value: dict[str, Any], raw: Raw, path: str, errors: ErrorList) -> None:
    for name in raw.get("required") or ():
        if name not in value:
            errors.required(join(path, name))


def _junctors(value: Any, raw: Raw, path: str, errors: ErrorList) -> None:
    for each in raw.get("allOf") or ():
        _nested(value, each, path, errors)
    subject = f'"{path}"'
    any_of = [_errors(value, each, path) for each in raw.get("anyOf") or ()]
    if any_of and all(any_of):
        errors.invalid(_NO_PATH, "", f"{subject} must validate at least one schema (anyOf)")
        best: ErrorList = min(any_of, key=len)
        errors.extend(best)
    one_of = [_errors(value, each, path) for each in raw.get("oneOf") or ()]
    count = sum(not found for found in one_of)
    if one_of and count != 1:
        found = "Found none valid" if not count else f"Found {count} valid alternatives"
        text = f"{subject} must validate one and only one schema (oneOf). {found}"
        errors.invalid(_NO_PATH, "", text)
        closest: ErrorList = min(one_of, key=len)
        errors.extend([] if count else closest)
    forbidden = raw.get("not")
    if forbidden is not None and not _errors(value, forbidden, path):
        errors.invalid(_NO_PATH, "", f"{subject} must not validate the schema (not)")


def shown(value: Any) -> Any:
    """Return the value to show in an error message. Objects and lists are omitted."""
    return "" if isinstance(value, dict | list) else value


def _errors(value: Any, raw: Raw, path: str) -> ErrorList:
    """Return the errors of one branch of a junctor such as `anyOf`.

    Callers must evaluate each branch only once, or the time would be exponential in the nesting
    depth.
    """
    errors = ErrorList()
    _nested(value, raw, path, errors)
    return errors


def _same(a: Any, b: Any) -> bool:
    """Return whether two JSON values are equal. Unlike with `==`, `true` differs from 1."""
    if isinstance(a, bool) != isinstance(b, bool):
        return False
    if isinstance(a, dict) and isinstance(b, dict):
        return a.keys() == b.keys() and all(_same(v, b[k]) for k, v in a.items())
    if isinstance(a, list) and isinstance(b, list):
        return len(a) == len(b) and all(map(_same, a, b))
    return bool(a == b)


_CHECKS = tuple(
    _Check(frozenset(keywords.split()), classes, run)
    for keywords, classes, run in (
        ("enum", object, _enum),
        ("maxLength minLength pattern format", str, _string),
        ("maximum minimum multipleOf format", (int, float), _number),
        ("maxItems minItems", list, partial(_size, key="Items", word="items")),
        ("maxProperties minProperties", dict, partial(_size, key="Properties", word="properties")),
        ("required", dict, _required),
        ("additionalProperties", dict, _refuse_others),
        ("allOf anyOf oneOf not", object, _junctors),
    )
)
"""All value validations, in the order in which their errors are reported."""
