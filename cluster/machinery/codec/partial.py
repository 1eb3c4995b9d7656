"""Encodes PartialObjectMetadata and PartialObjectMetadataList as protobuf.

The schema tables do not include these types. The field numbers are from apimachinery's
`meta/v1/generated.proto` and `meta/v1beta1/generated.proto`.
"""

from __future__ import annotations

from typing import Any

from cluster.machinery import schema
from cluster.machinery.codec import protobuf, wire

GROUP = "meta.k8s.io"
KINDS = ("PartialObjectMetadata", "PartialObjectMetadataList")
_LIST_NUMBERS = {"v1": (1, 2), "v1beta1": (2, 1)}
"""Field numbers of a list's metadata and items."""


def is_partial(obj: dict[str, Any]) -> bool:
    """Return whether the object is a PartialObjectMetadata or a list of them."""
    return obj.get("kind") in KINDS and str(obj.get("apiVersion")).startswith(f"{GROUP}/")


def encode(obj: dict[str, Any]) -> bytes:
    """Encode the object with its envelope. Raises BadRequest for an invalid value."""
    version = str(obj["apiVersion"]).rpartition("/")[2]
    message = _list(obj, version) if obj["kind"] == KINDS[1] else _one(obj)
    return protobuf.envelope(obj["apiVersion"], obj["kind"], message)


def _one(obj: dict[str, Any]) -> bytes:
    return wire.delimited(1, protobuf.encode_message(obj["metadata"], schema.OBJECT_META))


def _list(obj: dict[str, Any], version: str) -> bytes:
    own, item = _LIST_NUMBERS[version]
    metadata = protobuf.encode_message(obj["metadata"], schema.LIST_META)
    items = [wire.delimited(item, _one(each)) for each in obj["items"]]
    return b"".join([wire.delimited(own, metadata), *items])
