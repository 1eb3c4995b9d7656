"""Encodes responses as JSON, YAML or protobuf.

Objects are stored as JSON, so JSON responses need no conversion. A protobuf watch uses upstream's
framing: a 4-byte big-endian length followed by a WatchEvent, whose object has its own envelope.
"""

from __future__ import annotations

from cluster.apiserver.negotiation import PROTOBUF, YAML, plain_encoding
from cluster.http.messages import Request, Response, chunk
from cluster.machinery import limits
from cluster.machinery.codec import json_codec, partial, protobuf, yaml_codec
from cluster.machinery.meta import Object


def encode(obj: Object, encoding: str) -> bytes:
    """Encode an object or list. Raises BadRequest if it has no protobuf form."""
    if encoding == PROTOBUF:
        return partial.encode(obj) if partial.is_partial(obj) else protobuf.encode(obj)
    if encoding == YAML and not limits.indents_excessively(obj):
        return yaml_codec.encode(obj)
    return json_codec.encode(obj)  # JSON is also valid YAML, and has no indentation.


def event(type_: str, obj: Object, encoding: str) -> bytes:
    """Encode one watch event as an HTTP chunk."""
    if encoding == PROTOBUF:
        return chunk(protobuf.watch_frame(type_, encode(obj, PROTOBUF)))
    return chunk(json_codec.encode({"type": type_, "object": obj}) + b"\n")


def reply(request: Request, code: int, obj: Object) -> Response:
    """Build a response that contains a Status or a similar object.

    This never fails with a 406, because the request has already been executed.
    """
    encoding = plain_encoding(request.headers.get("accept", ""))
    return Response(code, encode(obj, encoding), encoding)
