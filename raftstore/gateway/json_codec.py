"""etcd's messages as JSON: protobuf's JSON mapping with the original field names."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Mapping
from typing import Any

import orjson
from google.protobuf import json_format

from raftstore.errors import RequestTooLarge
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.large import LargeResponse
from raftstore.grpc_server.status import CallFailed, StatusCode
from raftstore.slices import Path
from raftstore.types import RangeResult, TxnResult

MAX_JSON_BYTES = 3 << 20
"""Enough for the largest request in base64."""
MAX_TOKENS = 30_000
"""json_format is slow and blocks the member. The largest transaction has about half as many."""
MAX_DEPTH = 100
_TOKEN = re.compile(rb'[{}\[\],"]')
_STRING_CONTENT = re.compile(rb'(?:[^"\\]++|\\.)*+', re.DOTALL)
_BASE64 = re.compile(r"[A-Za-z0-9+/_\r\n-]*+={0,2}[\r\n]*")


class ObjectScanner:
    """Finds the end of the first JSON object in a growing buffer, reading each byte once."""

    def __init__(self) -> None:
        self._offset = self._depth = self._tokens = 0
        self._in_string = False

    def end(self, buffer: bytearray) -> int | None:
        """Return the offset just past the first object, or None if the object is incomplete.

        Raises RequestTooLarge.
        """
        end = self._scan(buffer)
        if (end or len(buffer)) > MAX_JSON_BYTES:
            raise RequestTooLarge(f"more than {MAX_JSON_BYTES} bytes of JSON")
        return end

    def _scan(self, buffer: bytearray) -> int | None:
        while True:
            if self._in_string:
                content = _STRING_CONTENT.match(buffer, self._offset)
                assert content is not None
                self._offset = content.end()
                if not buffer.startswith(b'"', self._offset):
                    return None
                self._offset, self._in_string = self._offset + 1, False
            token = _TOKEN.search(buffer, self._offset)
            if token is None:
                self._offset = len(buffer)
                return None
            self._offset, self._in_string = token.end(), token[0] == b'"'
            self._depth += (token[0] in b"{[") - (token[0] in b"}]")
            self._tokens += 1
            if self._tokens > MAX_TOKENS or self._depth > MAX_DEPTH:
                raise RequestTooLarge("the JSON has too many elements or levels")
            if self._depth <= 0:
                return self._offset


def decode(text: bytes, request_type: Any, renamed: Mapping[str, str]) -> Any:
    """Parse a request. `renamed` maps etcd's field names to ours. Raises CallFailed."""
    try:
        fields = orjson.loads(text)
        if isinstance(fields, dict):
            fields = {renamed.get(name, name): value for name, value in fields.items()}
        return json_format.ParseDict(_known(fields, request_type.DESCRIPTOR), request_type())
    except (ValueError, OverflowError, json_format.ParseError) as error:
        raise CallFailed(StatusCode.INVALID_ARGUMENT, f"invalid request: {error}"[:500]) from error


def _known(fields: Any, descriptor: Any) -> dict[str, Any]:
    """Drop unknown fields, as etcd does, and validate base64 and enum values. Raises ValueError.

    json_format skips invalid base64 characters, and with `ignore_unknown_fields` it also skips
    misspelled enum values. In both cases the gateway would execute a request that the client did
    not send.
    """
    if not isinstance(fields, dict):
        raise ValueError(f"expected a JSON object for {descriptor.name}")
    known: dict[str, Any] = {}
    for name, value in fields.items():
        field = descriptor.fields_by_name.get(name) or descriptor.fields_by_camelcase_name.get(name)
        if field is None or value is None:
            continue
        if field.message_type is not None and isinstance(value, list):
            value = [_known(item, field.message_type) for item in value]
        elif field.message_type is not None:
            value = _known(value, field.message_type)
        elif field.type == field.TYPE_BYTES and not _BASE64.fullmatch(str(value)):
            raise ValueError(f"illegal base64 data in the field {name}")
        elif field.enum_type is not None:
            items = value if isinstance(value, list) else [value]
            if any(type(item) not in (str, int) for item in items):
                raise ValueError(f"expected a name or an integer in the field {name}")
        known[field.name] = value
    return known


def encode(message: Any) -> bytes:
    return orjson.dumps(json_format.MessageToDict(message, preserving_proto_field_name=True))


def encode_large(response: LargeResponse) -> AsyncIterator[bytes]:
    """Yield the JSON encoding of a large read result in pieces. Raises Unavailable."""
    return _encode_result(response, response.result, (), response.header)


async def _encode_result(
    response: LargeResponse, result: RangeResult | TxnResult, path: Path, header: Any
) -> AsyncIterator[bytes]:
    head = encode(response.without_slices(result, header))
    if isinstance(result, RangeResult):
        if (*path, 1) not in response.sliced.paths:
            yield head
            return
        separator = head[:-1] + b',"kvs":['
        async for keys in response.keys((*path, 1)):
            if keys:
                listed = encode(pb.RangeResponse.FromString(keys))
                yield separator + listed.removeprefix(b'{"kvs":[').removesuffix(b"]}")
                separator = b","
        yield b"]}" if separator == b"," else head
        return
    yield head[:-1] + b',"responses":['
    for number, nested in enumerate(result.responses):
        assert isinstance(nested, RangeResult | TxnResult)
        is_range = isinstance(nested, RangeResult)
        yield b"," * bool(number) + (b'{"response_range":' if is_range else b'{"response_txn":')
        header = pb.ResponseHeader(revision=nested.revision if is_range else 0)
        async for part in _encode_result(response, nested, (*path, 2, number), header):
            yield part
        yield b"}"
    yield b"]}"
