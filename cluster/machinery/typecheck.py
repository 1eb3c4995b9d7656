"""Checks JSON types against the schema, with the messages of Go's decoder.

One checker is compiled per type. It takes a value, the name of the enclosing Go struct and the
field path, and appends messages. As in Go, null is valid everywhere. If the value is in another
notation than the stored one, such as `60.0` for an integer, the checker returns its replacement.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import Any

from cluster.machinery import meta, quantity, schema
from cluster.machinery.codec import base64_codec


class Findings(list[str]):
    """The messages for values of the wrong type."""

    is_declared = True
    """If set, the object has no unknown fields, so that it needs no second traversal."""
    float_path = ""
    """The path of an integer field whose value had a decimal point or an exponent, if any."""
    byte_list_path = ""
    """The path of a byte field whose value was a list of numbers, if any."""


Checker = Callable[[Any, str, str, Findings], int | str | None]

_RANGES = {"integer:int32": ("int32", 2**31), "integer:int64": ("int64", 2**63)}
_PLAIN = {"string": str, "boolean": bool}
"""Types that need no check beyond their JSON type."""
_GO = {"string": "string", "boolean": "bool", "string:byte": "[]uint8", "number:double": "float64"}
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")


def check_types(obj: Mapping[str, Any], type_name: str) -> Findings:
    """Return Go's message for each value of the wrong JSON type, in the object's order.

    An example is `json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas
    of type int32`. The server prefixes the kind and responds with 400.

    Whole floats become integers and lists of bytes become base64, in place.
    """
    found = Findings()
    _checker(type_name)(obj, "", "", found)
    return found


def _kind(value: Any) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int | float):
        return "number"
    names: dict[type, str] = {str: "string", list: "array", dict: "object"}
    return names.get(type(value), "null")


def _go_type(type_: str) -> str:
    """Convert `[]k8s.io.api.core.v1.Container` to `[]v1.Container`."""
    if type_.startswith("[]"):
        return "[]" + _go_type(type_[2:])
    if type_.startswith("{}"):
        return "map[string]" + _go_type(type_[2:])
    if type_ in _RANGES:
        return _RANGES[type_][0]
    return _GO.get(type_) or ".".join(type_.split(".")[-2:])


def _wrong(value: Any, type_: str, struct: str, path: str, number: str = "") -> str:
    what = _kind(value) + (f" {number}" if number else "")
    place = f"Go struct field {struct}.{path}" if path else "Go value"
    return f"json: cannot unmarshal {what} into {place} of type {_go_type(type_)}"


@cache
def _checker(type_: str) -> Checker:
    if type_.startswith("[]"):
        return _holder_checker(type_, list, enumerate)
    if type_.startswith("{}"):
        return _holder_checker(type_, dict, dict.items)
    if type_ in _RANGES:
        return _integer_checker(type_)
    if type_ in _SPECIAL:
        return _SPECIAL[type_]
    definition = schema.find(type_)
    if definition is not None and definition.scalar:
        return _object if definition.scalar == "object" else _anything
    return _struct_checker(type_) if definition else _plain_checker(type_)


def _holder_checker(type_: str, holder: type, items: Callable[[Any], Iterable[Any]]) -> Checker:
    """Return the checker of a list or a map and its elements."""
    element = _checker(type_[2:])
    plain = _PLAIN.get(type_[2:])

    def check(value: Any, struct: str, path: str, found: Findings) -> None:
        if isinstance(value, holder):
            container: Any = value
            for key, item in items(value):
                if type(item) is plain:
                    continue
                if (replacement := element(item, struct, path, found)) is not None:
                    container[key] = replacement
        elif value is not None:
            found.append(_wrong(value, type_, struct, path))

    return check


def _integer_checker(type_: str) -> Checker:
    bound = _RANGES[type_][1]

    def check(value: Any, struct: str, path: str, found: Findings) -> int | None:
        if (type(value) is int and -bound <= value < bound) or value is None:
            return None
        if type(value) is float and value.is_integer() and -bound <= value < bound:
            found.float_path = path
            return int(value)
        number = str(value) if _kind(value) == "number" else ""
        found.append(_wrong(value, type_, struct, path, number))
        return None

    return check


def _plain_checker(type_: str) -> Checker:
    good = {"string": str, "boolean": bool, "string:byte": str}.get(type_, (int, float))

    def check(value: Any, struct: str, path: str, found: Findings) -> None:
        if value is not None and not isinstance(value, good):
            found.append(_wrong(value, type_, struct, path))

    return _bytes if type_ == "string:byte" else check


def _struct_checker(type_: str) -> Checker:
    own = type_.rpartition(".")[2]
    fields: dict[str, tuple[type | None, Checker]] = {}

    def check(value: Any, struct: str, path: str, found: Findings) -> None:
        if not isinstance(value, dict):
            if value is not None:
                found.append(_wrong(value, type_, struct, path))
            return
        if not fields:  # on first use, since a type may contain itself
            declared = schema.definition(type_).fields.items()
            # One update, so that another thread never sees only some of the fields.
            fields.update({name: (_PLAIN.get(f.type), _checker(f.type)) for name, f in declared})
        prefix = path + "." if path else ""
        for name, item in value.items():
            if name not in fields:
                found.is_declared = False
            elif item is not None:
                plain, checker = fields[name]
                if type(item) is not plain:
                    replacement = checker(item, own, prefix + name, found)
                    if replacement is not None:
                        value[name] = replacement

    return check


def _bytes(value: Any, struct: str, path: str, found: Findings) -> str | None:
    if isinstance(value, list) and all(map(_is_byte, value)):
        found.byte_list_path = path
        return base64_codec.encode(bytes(item or 0 for item in value))
    _base64(value, struct, path, found)
    return None


def _is_byte(value: Any) -> bool:
    return value is None or (type(value) is int and 0 <= value < 256)


def _base64(value: Any, struct: str, path: str, found: Findings) -> None:
    if value is None:  # A null map value means no bytes.
        return
    if not isinstance(value, str):
        found.append(_wrong(value, "string:byte", struct, path))
        return
    try:
        base64_codec.decode(value)
    except ValueError:
        good = re.match(r"[A-Za-z0-9+/\r\n]*", value)
        at = good.end() if good else 0
        whole = at if at < len(value) else at - at % 4  # of the last group, if that is not complete
        found.append(f"illegal base64 data at input byte {whole}")


def _quantity(value: Any, struct: str, path: str, found: Findings) -> None:
    if value is None:  # Null is allowed in a map or a list.
        return
    if not isinstance(value, (str, int, float)) or isinstance(value, bool):
        found.append(_wrong(value, schema.QUANTITY, struct, path))
        return
    try:
        quantity.parse(value)
    except quantity.QuantityError as error:
        found.append(str(error))


def _time(value: Any, struct: str, path: str, found: Findings) -> None:
    if value is None:  # Null is allowed in a map.
        return
    if not isinstance(value, str):
        found.append(_wrong(value, schema.TIME, struct, path))
    elif not _TIME.fullmatch(value) or not _is_time(value):
        layout = "2006-01-02T15:04:05Z07:00"
        found.append(f'parsing time "{value}" as "{layout}": cannot parse "{value}" as "2006"')


def _is_time(text: str) -> bool:
    try:
        meta.parse_time(text)
    except ValueError:
        return False
    return True


def _int_or_string(value: Any, struct: str, path: str, found: Findings) -> int | str | None:
    if type(value) is float:
        return _checker("integer:int32")(value, struct, path, found)
    if isinstance(value, bool) or not isinstance(value, (int, str)):
        found.append(_wrong(value, schema.INT_OR_STRING, struct, path))
    return None


def _object(value: Any, struct: str, path: str, found: Findings) -> None:
    found.is_declared = False  # The tables list a struct without fields as a free-form object.
    if not isinstance(value, dict):
        found.append(f"json: cannot unmarshal {_kind(value)} into Go struct field {struct}.{path}")


def _anything(value: Any, struct: str, path: str, found: Findings) -> None:
    """Accept any JSON value."""


_SPECIAL: dict[str, Checker] = {
    schema.QUANTITY: _quantity,
    schema.TIME: _time,
    schema.MICRO_TIME: _time,
    schema.INT_OR_STRING: _int_or_string,
}
