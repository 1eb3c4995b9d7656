r"""Converts between Kubernetes protobuf (a message in the `k8s\0` envelope) and JSON objects."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache, lru_cache
from itertools import accumulate, islice
from typing import Any

import orjson

from actors import varint
from cluster.machinery import schema
from cluster.machinery.codec import base64_codec, json_codec, special, wire
from cluster.machinery.codec.layouts import (
    SCALARS,
    SPECIAL,
    MessageLayout,
    Slot,
    inline_layout,
    layout,
)
from cluster.machinery.errors import BadRequest

MAGIC = b"k8s\x00"
_SCHEMA_PROPS = "k8s.io.apiextensions_apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"
MAX_DEPTH = 64
"""Maximum nesting of messages. Only JSON schemas are recursive."""
_ENVELOPE_FIELDS_MAX = 64
_SHORT_BYTES = 64
"""The values in a shorter field are estimated from its length."""
_ENVELOPE_END = wire.delimited(3, b"") + wire.delimited(4, b"")
_ITEM = wire.tag(2, wire.BYTES)
"""The tag of `items` in every list type."""

_Encoder = Callable[[Any], bytes]


def decode(body: bytes) -> dict[str, Any]:
    """Decode an envelope. Raises BadRequest if it is malformed or its kind is unknown."""
    api_version, kind, raw = _open(body)
    type_name = schema.type_for(api_version, kind)
    if type_name is None:
        raise BadRequest(f'no kind "{kind}" is registered for version "{api_version}"')
    return {"apiVersion": api_version, "kind": kind} | decode_message(raw, type_name)


def may_exceed(body: bytes, values: int) -> bool:
    """Return False if an envelope certainly has at most this many values. The work is bounded."""
    try:
        # `_open` reads all fields of the envelope and of its TypeMeta, so limit those first.
        parts = list(islice(wire.fields(body.removeprefix(MAGIC)), _ENVELOPE_FIELDS_MAX))
        type_metas = [_bytes(value) for number, _, value in parts if number == 1]
        if len(parts) == _ENVELOPE_FIELDS_MAX or any(len(each) > values for each in type_metas):
            return True
        api_version, kind, raw = _open(body)
        counts = _count_values(raw, schema.type_for(api_version, kind) or "", 0)
        return any(total > values for total in accumulate(counts))
    except BadRequest:
        return True


def _count_values(data: bytes, name: str, depth: int) -> Iterator[int]:
    """Yield an upper estimate of the values in each part of a field of the given type."""
    if name in ("string", "bytes"):
        yield 1
    elif len(data) < _SHORT_BYTES or depth > MAX_DEPTH:
        yield 1 + len(data) // 2
    elif name in ("map<string, string>", "map<string, bytes>"):
        yield from (1 for _ in wire.fields(data))
    elif name == schema.FIELDS_V1 and MAGIC not in data:
        yield from (1 + json_codec.tokens(_bytes(value)) // 2 for _, _, value in wire.fields(data))
    elif name in SPECIAL or schema.find(name) is None:
        yield len(data)
    else:
        slots = layout(name).slots
        for number, _, value in wire.fields(data):
            if number in slots and isinstance(value, bytes):
                yield from _count_values(value, slots[number].wire, depth + 1)
            else:
                yield 1


def encode(obj: dict[str, Any]) -> bytes:
    """Encode an object. Raises BadRequest if its kind is unknown or a value is invalid."""
    api_version, kind = str(obj.get("apiVersion")), str(obj.get("kind"))
    return envelope(api_version, kind, message_of(obj, api_version, kind))


def message_of(obj: dict[str, Any], api_version: str, kind: str) -> bytes:
    """Encode an object without its envelope. Raises BadRequest as `encode` does."""
    type_name = schema.type_for(api_version, kind)
    if type_name is None:
        raise BadRequest(f'no kind "{kind}" is registered for version "{api_version}"')
    return encode_message(obj, type_name)


def envelope(api_version: str, kind: str, message: bytes) -> bytes:
    """Return the magic bytes followed by a runtime.Unknown that wraps the message."""
    return _envelope_start(api_version, kind, len(message)) + message + _ENVELOPE_END


def list_pieces(
    api_version: str, kind: str, metadata: dict[str, Any], items: Sequence[bytes]
) -> list[bytes]:
    """Encode a list from its already encoded items.

    Returns pieces for the caller to concatenate.
    """
    pieces = [b"", message_of({"metadata": metadata}, api_version, kind)]
    for item in items:
        pieces += _ITEM + varint.encode(len(item)), item
    pieces[0] = _envelope_start(api_version, kind, sum(map(len, pieces)))
    return [*pieces, _ENVELOPE_END]


def _envelope_start(api_version: str, kind: str, message_bytes: int) -> bytes:
    return _envelope_type(api_version, kind) + varint.encode(message_bytes)


@lru_cache(256)
def _envelope_type(api_version: str, kind: str) -> bytes:
    type_meta = wire.delimited(1, api_version.encode()) + wire.delimited(2, kind.encode())
    return MAGIC + wire.delimited(1, type_meta) + wire.tag(2, wire.BYTES)


def watch_frame(type_: str, enveloped: bytes) -> bytes:
    """Encode a WatchEvent, prefixed with its length as a 4-byte big-endian integer.

    As with upstream's raw serializer, the event itself has no envelope.
    """
    raw = wire.delimited(1, enveloped)
    message = wire.delimited(1, type_.encode()) + wire.delimited(2, raw)
    return len(message).to_bytes(4, "big") + message


def _open(body: bytes) -> tuple[str, str, bytes]:
    """Unwrap a runtime.Unknown envelope, and return the apiVersion, kind and raw message."""
    if not body.startswith(MAGIC):
        raise BadRequest("provided data does not appear to be a protobuf message")
    parts: dict[int, bytes] = {}
    at = len(MAGIC)
    while at < len(body):
        number, _, value, at = wire.read_field(body, at)
        if isinstance(value, bytes):
            parts[number] = value
    type_meta = parts.get(1, b"")
    decode_type = _recent_type if len(type_meta) < 256 else _decode_type
    return *decode_type(type_meta), parts.get(2, b"")


def _decode_type(data: bytes) -> tuple[str, str]:
    parts = {n: v for n, _, v in wire.fields(data) if isinstance(v, bytes)}
    return wire.text(parts.get(1, b"")), wire.text(parts.get(2, b""))


_recent_type = lru_cache(256)(_decode_type)


# --- decoding ---


def decode_message(data: bytes, type_name: str, depth: int = 0) -> dict[str, Any]:
    """Decode a protobuf message of an API type into a JSON object."""
    out: dict[str, Any] = {}
    _decode_into(out, data, layout(type_name), type_name, depth)
    return out


def _decode_into(
    out: dict[str, Any], data: bytes, message: MessageLayout, type_name: str, depth: int
) -> None:
    if depth > MAX_DEPTH:
        raise BadRequest("protobuf: the message is nested too deeply")
    at, end, strings = 0, len(data), message.strings
    while at < end:
        # Most fields are short strings, and Go even sends those that are unset.
        if data[at] in strings and at + 1 < end and (size := data[at + 1]) < 0x80:
            name, at = strings[data[at]], at + 2 + size
            if size:
                out[name] = wire.text(data[at - size : at])
            continue
        number, kind, value, at = wire.read_field(data, at)
        slot = message.slots.get(number)
        if slot is None:
            continue
        if slot.wire == "string" and slot.label == "optional":
            if value != b"" or slot.keep_zero:
                out[slot.name] = wire.text(_bytes(value))
        elif slot.inline:
            inner = inline_layout(type_name, slot.wire)
            name = slot.wire if schema.find(slot.wire) else type_name
            _decode_into(out, _bytes(value), inner, name, depth + 1)
        elif slot.label != "optional":
            _add_items(out, slot, kind, value, depth)
        elif (item := _value(slot.wire, kind, value, depth)) or _keeps_empty(item, slot):
            out[slot.name] = item
    if at > end:
        raise BadRequest("protobuf: unexpected end of data")


def _add_items(out: dict[str, Any], slot: Slot, kind: int, value: wire.Value, depth: int) -> None:
    if slot.label == "map":
        key, item = _map_entry(_bytes(value), slot.wire, depth)
        out.setdefault(slot.name, {})[key] = item
    else:
        out.setdefault(slot.name, []).extend(_elements(slot.wire, kind, value, depth))


def _keeps_empty(item: Any, slot: Slot) -> bool:
    """Return whether to keep an empty value. Zero values of non-pointer fields are dropped."""
    if item is None:
        return False
    if isinstance(item, (dict, list)) or slot.keep_zero:
        return True
    return slot.wire in SPECIAL and (item != "" or slot.wire.endswith("JSON"))


def _elements(name: str, kind: int, value: wire.Value, depth: int) -> list[Any]:
    """Decode one element, or all elements of a packed numeric field."""
    packed = kind == wire.BYTES and name in ("int32", "int64", "bool")
    if not packed:
        return [_value(name, kind, value, depth)]
    data, at, out = _bytes(value), 0, []
    while at < len(data):
        number, at = wire.read_varint(data, at)
        out.append(_value(name, wire.VARINT, number, depth))
    return out


def _map_entry(data: bytes, name: str, depth: int) -> tuple[str, Any]:
    element = map_element(name)
    key, item = "", None
    for number, kind, value in wire.fields(data):
        if number == 1:
            key = wire.text(_bytes(value))
        elif number == 2:
            item = _value(element, kind, value, depth)
    return key, _value(element, *_empty(element), depth) if item is None else item


def _empty(name: str) -> tuple[int, wire.Value]:
    """Return the wire value for an omitted key or value of a map entry."""
    if name in ("int32", "int64", "bool"):
        return wire.VARINT, 0
    return (wire.FIXED64, 0) if name == "double" else (wire.BYTES, b"")


def map_element(name: str) -> str:
    """Return X for the type `map<string, X>`."""
    return name.removeprefix("map<string, ").removesuffix(">")


def _bytes(value: wire.Value) -> bytes:
    if not isinstance(value, bytes):
        raise BadRequest("protobuf: wrong wire type for a message, a string or bytes")
    return value


def _value(name: str, kind: int, value: wire.Value, depth: int) -> Any:
    if name in SCALARS:
        return _scalar(name, kind, value)
    if name in SPECIAL:
        return _form(name)[0](name, _bytes(value), depth)
    return decode_message(_bytes(value), name, depth + 1)


def _scalar(name: str, kind: int, value: wire.Value) -> Any:
    if name == "string":
        return wire.text(_bytes(value))
    if name == "bytes":
        return base64_codec.encode(_bytes(value))
    if isinstance(value, bytes) or (kind == wire.FIXED64) != (name == "double"):
        raise BadRequest(f"protobuf: wrong wire type {kind} for {name}")
    if name == "double":
        return wire.double(value)
    if name == "bool":
        return value != 0
    return wire.signed(value, 32 if name == "int32" else 64)


# --- encoding ---


def encode_message(obj: dict[str, Any], type_name: str) -> bytes:
    """Encode an object of an API type. Null and unknown fields are omitted."""
    return _message_encoder(type_name, "")(obj)


@cache
def _message_encoder(type_name: str, embedded: str) -> _Encoder:
    """Build the encoder for an API type or, if `embedded` is set, for a message embedded in it."""
    message = inline_layout(type_name, embedded) if embedded else layout(type_name)
    owner = embedded if embedded and schema.find(embedded) else type_name
    slots = message.slots.values()
    fields = {slot.name: _field_encoder(slot) for slot in slots if not slot.inline}
    inlined = [(slot.number, _message_encoder(owner, slot.wire)) for slot in slots if slot.inline]
    strings = {
        slot.name: _short_heads(wire.tag(slot.number, wire.BYTES))
        for slot in slots
        if (slot.wire, slot.label) == ("string", "optional")
    }

    def encode_fields(obj: dict[str, Any]) -> bytes:
        parts = []
        try:
            for name, value in obj.items():
                # Most fields are short strings, which are not worth a call.
                if type(value) is str and name in strings and len(data := value.encode()) < 0x80:
                    parts.append(strings[name][len(data)] + data)
                elif name in fields and value is not None:
                    parts.append(fields[name](value))
        except (TypeError, ValueError, AttributeError) as error:
            raise BadRequest(f"protobuf: {name}: {error}") from error
        for number, encode_inlined in inlined:
            if inner := encode_inlined(obj):
                parts.append(wire.delimited(number, inner))
        return b"".join(parts)

    return encode_fields


def _field_encoder(slot: Slot) -> _Encoder:
    if slot.label == "map":
        key, item = _value_encoder(1, "string"), _value_encoder(2, map_element(slot.wire))
        return lambda value: b"".join(
            [wire.delimited(slot.number, key(k) + (b"" if v is None else item(v)))
             for k, v in value.items()]
        )  # fmt: skip
    one = _value_encoder(slot.number, slot.wire)
    return (lambda value: b"".join(map(one, value))) if slot.label == "repeated" else one


@cache
def _short_heads(tag: bytes) -> list[bytes]:
    """Return the tag with each length that fits in one byte."""
    return [tag + size for size in varint.ONE_BYTE]


def _value_encoder(number: int, name: str) -> _Encoder:
    """Return a function that encodes one value with its tag."""
    if name == "double":
        return lambda value: wire.double_field(number, float(value))
    encode_varint = varint.encode
    if name in ("bool", "int32", "int64"):
        number_tag = wire.tag(number, wire.VARINT)
        return lambda value: number_tag + encode_varint(int(value))
    tag = wire.tag(number, wire.BYTES)
    heads, encode_special = _short_heads(tag), _form(name)[1] if name in SPECIAL else None

    def text(value: Any) -> bytes:
        data = f"{value}".encode()
        size = len(data)
        return (heads[size] if size < 0x80 else tag + encode_varint(size)) + data

    def delimited(value: Any) -> bytes:
        if encode_special is not None:
            data = encode_special(name, value)
        elif name == "bytes":
            data = special.base64_bytes(value)
        else:  # The encoder is looked up here, because JSON schemas are recursive.
            data = _message_encoder(name, "")(value)
        size = len(data)
        return (heads[size] if size < 0x80 else tag + encode_varint(size)) + data

    return text if name == "string" else delimited


# Special messages that can contain other messages.


def _decode_raw(_: str, data: bytes, depth: int) -> Any:
    """Decode raw bytes, which hold JSON or a nested protobuf envelope."""
    raw = special.as_bytes(special.by_number(data).get(1))
    if raw.startswith(MAGIC):
        if depth > MAX_DEPTH:
            raise BadRequest("protobuf: the message is nested too deeply")
        return decode(raw)
    try:
        return json_codec.loads(raw) if raw else None
    except ValueError as error:
        raise BadRequest(f"protobuf: invalid JSON: {error}") from error


def _encode_raw(_: str, value: Any) -> bytes:
    return wire.delimited(1, json_codec.escaped(orjson.dumps(value)))


def _props(data: bytes, depth: int) -> dict[str, Any]:
    return decode_message(data, _SCHEMA_PROPS, depth + 1)


def _encoded_props(value: dict[str, Any]) -> bytes:
    return encode_message(value, _SCHEMA_PROPS)


def _decode_props_or(name: str, data: bytes, depth: int) -> Any:
    """Decode a union of a schema and a list of schemas, a list of strings or a boolean."""
    kind, many, allows = name.partition("PropsOr")[2], [], False
    for number, _, value in wire.fields(data):
        if (number == 2) == (kind == "Bool") and isinstance(value, bytes):
            return _props(value, depth)
        many.append(value)
        allows = value == 1
    if kind == "Bool":
        return allows
    return [
        _props(special.as_bytes(v), depth) if kind == "Array" else wire.text(special.as_bytes(v))
        for v in many
    ]


def _encode_props_or(name: str, value: Any) -> bytes:
    kind = name.partition("PropsOr")[2]
    if kind == "Bool":
        if isinstance(value, bool):
            return wire.number_field(1, value)
        return wire.number_field(1, 1) + wire.delimited(2, _encoded_props(value))
    if isinstance(value, dict):
        return wire.delimited(1, _encoded_props(value))
    encoded = [_encoded_props(v) if kind == "Array" else v.encode() for v in value]
    return b"".join(wire.delimited(2, item) for item in encoded)


_FORMS: dict[str, special.Form] = {
    **special.FORMS,
    "RawExtension": (_decode_raw, _encode_raw),
    "FieldsV1": (_decode_raw, _encode_raw),
    "JSON": (_decode_raw, _encode_raw),
    "JSONSchemaPropsOrArray": (_decode_props_or, _encode_props_or),
    "JSONSchemaPropsOrBool": (_decode_props_or, _encode_props_or),
    "JSONSchemaPropsOrStringArray": (_decode_props_or, _encode_props_or),
}


@cache
def _form(name: str) -> special.Form:
    return _FORMS[name.rpartition(".")[2]]
