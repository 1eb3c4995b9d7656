"""Objects as bytes: encoded once, on write; the resourceVersion is spliced in on reading.

The stored form is compact JSON whose first keys are kind, apiVersion and metadata, so that the
place of the resourceVersion is found without parsing. The revision of a key in the store *is*
the resourceVersion, so it is not stored.
"""

from __future__ import annotations

from typing import Any

import orjson

from cluster.machinery import limits
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import TooLarge

Object = dict[str, Any]

_METADATA = b'"metadata":{'
_MANAGERS = '"managedFields":['
_VERSION = b'"resourceVersion":"'
_NOT_STORED = ("resourceVersion", "selfLink")


def encode(obj: Object) -> bytes:
    """The stored form. `metadata` must not be empty; the object itself is not changed."""
    metadata = {k: v for k, v in obj["metadata"].items() if k not in _NOT_STORED}
    ordered = {"kind": obj["kind"], "apiVersion": obj["apiVersion"], "metadata": metadata}
    ordered.update((k, v) for k, v in obj.items() if k not in ordered)
    return json_codec.escaped(orjson.dumps(ordered))


def encode_bounded(obj: Object, previous_bytes: int = 0) -> bytes:
    """Encode an object for a write. Raises TooLarge.

    Like kube-apiserver, drop managedFields if the object only fits without them. An object that
    was stored before the limits existed can be updated as long as it does not grow.
    """
    data = encode(obj)
    if len(data) <= previous_bytes or _excess(obj, data) is None:
        return data
    obj["metadata"].pop("managedFields", None)
    data = encode(obj)
    if len(data) > previous_bytes and (error := _excess(obj, data)) is not None:
        raise error
    return data


def _excess(obj: Object, data: bytes) -> TooLarge | None:
    if len(data) <= limits.MAX_VALUES:  # Every value takes at least one byte.
        return None
    subject = f'{obj["kind"]} "{obj["metadata"].get("name", "")}"'
    if len(data) > limits.MAX_OBJECT_BYTES:
        most = limits.MAX_OBJECT_BYTES
        return TooLarge(f"{subject} has {len(data)} bytes, the limit is {most}; split it")
    return limits.too_many_values(subject) if limits.has_too_many_values(obj) else None


def decode(data: bytes) -> Object:
    """An object from its stored or its spliced form."""
    obj: Object = json_codec.loads(data)
    return obj


def decode_outline(data: bytes, *, metadata_only: bool) -> Object:
    """Decode the parts of an object that selectors can refer to.

    The first list named managedFields is emptied. `metadata_only` omits the fields after metadata.
    """
    text = data.decode()
    if (at := text.find(_MANAGERS)) >= 0:
        at += len(_MANAGERS) - 1
        text = f"{text[:at]}[]{text[_end_of_value(text, at) :]}"
    if metadata_only:
        start = text.index(_METADATA.decode()) + len(_METADATA) - 1
        text = text[: _end_of_value(text, start)] + "}"
    return decode(text.encode())


def _end_of_value(text: str, start: int) -> int:
    """Find the end of a nested JSON value.

    orjson reports the position of trailing text before it builds any Python object.
    """
    try:
        orjson.loads(text[start:])
    except orjson.JSONDecodeError as error:
        return start + error.pos
    return len(text)


def copied(obj: Object) -> Object:
    """A deep copy of an object; ten times as quick as copy.deepcopy.

    Its managedFields, often half of it, are shared: their trees are never changed in place.
    """
    metadata = obj.get("metadata")
    if not metadata or "managedFields" not in metadata:
        return decode(orjson.dumps(obj))
    rest = {k: v for k, v in metadata.items() if k != "managedFields"}
    new = decode(orjson.dumps({**obj, "metadata": rest}))
    new["metadata"]["managedFields"] = metadata["managedFields"]
    return new


def splice(stored: bytes, revision: int) -> bytes:
    """The form that clients see: the stored form with its resourceVersion."""
    at = stored.index(_METADATA) + len(_METADATA)
    return b'%b"resourceVersion":"%d",%b' % (stored[:at], revision, stored[at:])


def resplice(spliced: bytes, revision: int) -> bytes:
    """The same object under another resourceVersion (a deletion shows its own revision)."""
    start = spliced.index(_METADATA) + len(_METADATA) + len(_VERSION)
    end = spliced.index(b'"', start)
    return b"%b%d%b" % (spliced[:start], revision, spliced[end:])


def unsplice(spliced: bytes) -> bytes:
    """The stored form of what `splice` made."""
    start = spliced.index(_METADATA) + len(_METADATA)
    end = spliced.index(b'"', start + len(_VERSION)) + 2
    return spliced[:start] + spliced[end:]
