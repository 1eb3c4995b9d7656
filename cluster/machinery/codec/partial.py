"""Encodes PartialObjectMetadata and PartialObjectMetadataList as protobuf.

The schema tables do not include these types. The field numbers are from apimachinery's
`meta/v1/generated.proto` and `meta/v1beta1/generated.proto`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from actors import varint
from cluster.machinery import schema
from cluster.machinery.codec import protobuf, wire

GROUP = "meta.k8s.io"
KIND = "PartialObjectMetadata"
_LIST_NUMBERS = {"v1": (1, 2), "v1beta1": (2, 1)}
"""Field numbers of a list's metadata and items."""


def is_partial(obj: dict[str, Any]) -> bool:
    """Return whether the object is a PartialObjectMetadata."""
    return obj.get("kind") == KIND and str(obj.get("apiVersion")).startswith(f"{GROUP}/")


def encode(obj: dict[str, Any]) -> bytes:
    """Encode the object with its envelope. Raises BadRequest for an invalid value."""
    return protobuf.envelope(obj["apiVersion"], obj["kind"], message_of(obj))


class MetadataMessage(bytes):
    """An object's message without the fields that follow its metadata."""

    __slots__ = ()


def message_of(obj: dict[str, Any]) -> MetadataMessage:
    metadata = protobuf.encode_message(obj["metadata"], schema.OBJECT_META)
    return MetadataMessage(wire.delimited(1, metadata))


def encode_list(api_version: str, metadata: dict[str, Any], messages: Iterable[bytes]) -> bytes:
    """Encode the metadata of objects as a list. It must be the first field of each message."""
    own, item = _LIST_NUMBERS[api_version.rpartition("/")[2]]
    parts = [wire.delimited(own, protobuf.encode_message(metadata, schema.LIST_META))]
    tag = wire.tag(item, wire.BYTES)
    for message in messages:
        end = sum(wire.read_varint(message, 1))
        parts += tag, varint.encode(end), message[:end]
    return protobuf.envelope(api_version, f"{KIND}List", b"".join(parts))
