"""The protobuf wire format: varints, tags and iteration over the fields of a message."""

from __future__ import annotations

import struct
from collections.abc import Iterator

from actors import varint
from cluster.machinery.errors import BadRequest

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
Value = int | bytes
"""An int for varints and fixed-width fields (raw bits), bytes for length-delimited ones."""


def read_varint(data: bytes, at: int) -> tuple[int, int]:
    """Return (value, next offset). Raises BadRequest if the varint is truncated or too long."""
    result = shift = 0
    while shift < 70:
        if at >= len(data):
            raise BadRequest("protobuf: unexpected end of data")
        byte = data[at]
        at += 1
        result |= (byte & 0x7F) << shift
        if byte < 0x80:
            return result & 0xFFFF_FFFF_FFFF_FFFF, at
        shift += 7
    raise BadRequest("protobuf: integer overflow")


def fields(data: bytes) -> Iterator[tuple[int, int, Value]]:
    """Yield (field number, wire type, value) for each field of a message, in order."""
    at, end = 0, len(data)
    while at < end:
        number, kind, value, at = read_field(data, at)
        yield number, kind, value


def read_field(data: bytes, at: int) -> tuple[int, int, Value, int]:
    """Return the field number, wire type and value at an offset, and the next offset."""
    tag, end = data[at], len(data)
    tag, at = (tag, at + 1) if tag < 0x80 else read_varint(data, at)
    if tag < 8:
        raise BadRequest("protobuf: illegal tag 0")
    if tag & 7 == BYTES and at < end and (size := data[at]) < 0x80 and at + size < end:
        end = at + 1 + size  # Most fields are this short.
        return tag >> 3, BYTES, data[at + 1 : end], end
    return tag >> 3, tag & 7, *_read_value(data, at, tag & 7)


def _read_value(data: bytes, at: int, kind: int) -> tuple[Value, int]:
    if kind == VARINT:
        return read_varint(data, at)
    if kind == BYTES:
        size, at = read_varint(data, at)
    elif kind in (FIXED64, FIXED32):
        size = 8 if kind == FIXED64 else 4
    else:
        raise BadRequest(f"protobuf: illegal wire type {kind}")
    if at + size > len(data):
        raise BadRequest("protobuf: unexpected end of data")
    chunk = data[at : at + size]
    return (chunk if kind == BYTES else int.from_bytes(chunk, "little")), at + size


def text(data: bytes) -> str:
    """Decode a string field. Raises BadRequest if it is not valid UTF-8."""
    try:
        return data.decode()
    except UnicodeDecodeError as error:
        raise BadRequest(f"protobuf: {error}") from error


def signed(value: int, bits: int = 64) -> int:
    """Interpret the low `bits` bits of a varint as a two's complement integer."""
    value &= (1 << bits) - 1
    return value - (1 << bits) if value >> (bits - 1) else value


def double(bits: int) -> float:
    """Interpret the bits of a fixed 64-bit field as an IEEE 754 double."""
    number: float = struct.unpack("<d", bits.to_bytes(8, "little"))[0]
    return number


def tag(number: int, kind: int) -> bytes:
    """Encode the tag that precedes a field, from its number and wire type."""
    return varint.encode(number << 3 | kind)


def delimited(number: int, data: bytes) -> bytes:
    """Encode a length-delimited field: a string, bytes or a message."""
    return varint.encode(number << 3 | BYTES) + varint.encode(len(data)) + data


def number_field(number: int, value: int) -> bytes:
    """Encode an integer or boolean field."""
    return tag(number, VARINT) + varint.encode(value)


def double_field(number: int, value: float) -> bytes:
    """Encode a double field."""
    return tag(number, FIXED64) + struct.pack("<d", value)
