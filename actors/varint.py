"""Encodes protobuf's variable-length integers, for the store's gateway and the API's codec."""

from __future__ import annotations

ONE_BYTE = [bytes([value]) for value in range(0x80)]


def encode(value: int) -> bytes:
    """Encode a varint. As in Go, a negative number takes ten bytes."""
    if 0 <= value < 0x80:
        return ONE_BYTE[value]
    if 0 <= value < 0x4000:
        return bytes((value & 0x7F | 0x80, value >> 7))
    value &= 0xFFFF_FFFF_FFFF_FFFF
    out = bytearray()
    while value > 0x7F:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    out.append(value)
    return bytes(out)
