"""Codecs for protobuf messages with a special JSON form, such as times and quantities."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache
from typing import Any

from cluster.machinery import durations, meta, schema
from cluster.machinery.codec import base64_codec, wire
from cluster.machinery.errors import BadRequest

SECONDS_MIN, SECONDS_MAX = -62135596800, 253402300799
"""Years 1 to 9999, the range of RFC 3339."""


def base64_bytes(text: str) -> bytes:
    """Decode base64. As in Go, line breaks are allowed. Raises BadRequest."""
    try:
        return base64_codec.decode(text)
    except ValueError as error:
        raise BadRequest(f"illegal base64 data: {error}") from error


def by_number(data: bytes) -> dict[int, wire.Value]:
    return {number: value for number, _, value in wire.fields(data)}


def _int(value: wire.Value | None) -> int:
    if isinstance(value, bytes):
        raise BadRequest("protobuf: wrong wire type for a number")
    return wire.signed(value or 0)


def as_bytes(value: wire.Value | None) -> bytes:
    if isinstance(value, int):
        raise BadRequest("protobuf: wrong wire type for bytes")
    return value or b""


def _decode_time(name: str, data: bytes, _: int) -> str | None:
    if not data:
        return None
    return _recent_time_text(name, data) if len(data) < 32 else _time_text(name, data)


def _time_text(name: str, data: bytes) -> str:
    parts = by_number(data)
    seconds = _int(parts.get(1))
    if not SECONDS_MIN <= seconds <= SECONDS_MAX:
        raise BadRequest("protobuf: a time is out of range")
    if name != schema.MICRO_TIME:
        return meta.format_time(seconds)
    micros = _int(parts.get(2)) // 1000
    return f"{meta.format_time(seconds)[:-1]}.{micros:06d}Z"


_recent_time_text = lru_cache(256)(_time_text)


def _encode_time(name: str, value: str) -> bytes:
    seconds, micros = divmod(meta.parse_micros(value), 10**6)
    return _time_message(seconds, micros * 1000 if name == schema.MICRO_TIME else 0)


@lru_cache(256)  # An object repeats its timestamps, and shares them with its contemporaries.
def _time_message(seconds: int, nanos: int) -> bytes:
    return wire.number_field(1, seconds) + wire.number_field(2, nanos)


def _decode_quantity(_: str, data: bytes, __: int) -> str:
    return wire.text(as_bytes(by_number(data).get(1)))


def _encode_quantity(_: str, value: str | int) -> bytes:
    return wire.delimited(1, str(value).encode())


def _decode_int_or_string(_: str, data: bytes, __: int) -> int | str:
    parts = by_number(data)
    if _int(parts.get(1)) == 1:
        return wire.text(as_bytes(parts.get(3)))
    return wire.signed(_int(parts.get(2)), 32)


def _encode_int_or_string(_: str, value: int | str) -> bytes:
    if isinstance(value, int):
        return wire.number_field(1, 0) + wire.number_field(2, value) + wire.delimited(3, b"")
    return wire.number_field(1, 1) + wire.number_field(2, 0) + wire.delimited(3, value.encode())


def _decode_items(_: str, data: bytes, __: int) -> list[str]:
    return [wire.text(as_bytes(value)) for number, _, value in wire.fields(data) if number == 1]


def _encode_items(_: str, value: list[str]) -> bytes:
    return b"".join(wire.delimited(1, item.encode()) for item in value)


def _decode_duration(_: str, data: bytes, __: int) -> str:
    return f"{Decimal(_int(by_number(data).get(1))).scaleb(-9).normalize():f}s"


def _encode_duration(_: str, value: str) -> bytes:
    return wire.number_field(1, durations.nanoseconds(value))


_Decode = Callable[[str, bytes, int], Any]
_Encode = Callable[[str, Any], bytes]
Form = tuple[_Decode, _Encode]
"""Converts a named message to its JSON value (None where Go writes null), and back."""
FORMS: dict[str, Form] = {
    "Time": (_decode_time, _encode_time),
    "MicroTime": (_decode_time, _encode_time),
    "Quantity": (_decode_quantity, _encode_quantity),
    "IntOrString": (_decode_int_or_string, _encode_int_or_string),
    "Verbs": (_decode_items, _encode_items),
    "ExtraValue": (_decode_items, _encode_items),
    "Duration": (_decode_duration, _encode_duration),
}
