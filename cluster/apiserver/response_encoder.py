"""Encodes responses in the format that a client accepts: objects, lists, tables or metadata.

Plain JSON responses use the stored bytes directly, without decoding any object. Watchers that
accept the same format share the encoded events.
"""

from __future__ import annotations

import asyncio
from collections.abc import Hashable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any

from cluster.apiserver import encodings, table_rows
from cluster.apiserver.negotiation import JSON, META_GROUP, PROTOBUF, ResponseFormat
from cluster.http.messages import Response, chunk
from cluster.http.pieces import LazyParts, Part
from cluster.machinery import null_fields, omitempty, printing, resources, schema, status
from cluster.machinery.codec import json_codec, protobuf
from cluster.machinery.codec import partial as metadata_codec
from cluster.machinery.resources import Resource
from cluster.storage import encoding, offload
from cluster.storage.entry import Entry
from cluster.storage.listing import Page

JOINED_INLINE_BYTES = 16 * 1024 * 1024
"""Cached rows and messages are only copied, so such lists move to a worker thread much later."""
INLINE_ENTRIES = 20_000
"""For a longer list, even adding up the sizes would delay other requests."""
BATCH_ENTRIES, BATCHES_PER_TURN = 512, 10
_NEXT, _END = b",{", b"]}\n"
TABLE = "Table"
PARTIAL = "PartialObjectMetadata"
PARTIAL_LIST = "PartialObjectMetadataList"


class ResponseEncoder:
    """Encodes the responses of one request. `include` is the includeObject parameter of tables."""

    def __init__(
        self,
        resource: Resource,
        wanted: ResponseFormat,
        include: str,
        now_s: float,
        printer: printing.Printer | None = None,
    ) -> None:
        if include not in ("", "None", "Metadata", "Object"):
            text = f'includeObject: Invalid value: "{include}": '
            text += "must be 'Metadata', 'Object', 'None', or empty"
            raise status.bad_request(f"Unable to convert to Table as requested: {text}")
        self.resource, self.wanted, self.now_s = resource, wanted, now_s
        self._printer = printer
        self._include = include or "Metadata"
        self._meta_version = f"{META_GROUP}/{wanted.version}"
        self._columns_sent = False

    # -- whole answers -----------------------------------------------------------------------

    @property
    def transcodes(self) -> bool:
        """Whether stored objects must be decoded to produce the response."""
        return bool(self.wanted.shape) or self.wanted.encoding != JSON

    @property
    def _caches_rows(self) -> bool:
        """Whether this is the form of Table that kubectl requests by default."""
        return (self.wanted.shape, self.wanted.encoding, self._include) == (TABLE, JSON, "Metadata")

    @property
    def _caches_messages(self) -> bool:
        return not self.wanted.shape and self.wanted.encoding == PROTOBUF

    def _message(self, entry: Entry) -> bytes:
        message, resource = entry.message, self.resource
        if type(message) is not bytes:
            message = protobuf.message_of(entry.decode(), resource.api_version, resource.kind)
            entry.message = message
        return message

    def _row_printer(self) -> printing.Printer:
        return self._printer or printing.printer(self.resource)

    async def one(self, data: bytes, code: int = 200) -> Response:
        """Encode one object."""
        if not self.transcodes:
            return Response(code, data, self.wanted.encoding)
        large = offload.is_large(
            data, opaque=self._caches_messages and offload.is_opaque(self.resource)
        )
        return await offload.compute_if(large, self._one, data, code)

    async def entry(self, entry: Entry) -> Response:
        """Encode an object from the watch cache."""
        if not self._caches_messages:
            return await self.one(entry.data)
        large = type(entry.message) is not bytes and offload.is_large(entry.data)
        message = await offload.compute_if(large, self._message, entry)
        data = protobuf.envelope(self.resource.api_version, self.resource.kind, message)
        return Response(200, data, self.wanted.encoding)

    async def many(self, page: Page) -> Response:
        """Encode a list."""
        if not self.transcodes:
            return await self._stored_list(page)
        if len(page.entries) > INLINE_ENTRIES:
            return await offload.in_thread(lambda: self._many(page))
        size = sum([len(entry.data) for entry in page.entries])
        if size <= JOINED_INLINE_BYTES:
            size = self._bytes_to_parse(page.entries)
        return await offload.compute_if(size > offload.LARGE_BYTES // 4, self._many, page)

    def _bytes_to_parse(self, entries: Sequence[Entry]) -> int:
        if self._caches_rows:
            return table_rows.uncached_bytes(entries, self._row_printer())
        if self._caches_messages:
            entries = [entry for entry in entries if type(entry.message) is not bytes]
        elif self.wanted.encoding == PROTOBUF:
            entries = [entry for entry in entries if entry.message is None]
        elif self.wanted.encoding == JSON and self.wanted.shape != TABLE:
            entries = [entry for entry in entries if not entry.metadata_bytes]
        return sum([len(entry.data) for entry in entries])

    def _one(self, data: bytes, code: int) -> Response:
        if self.wanted.shape == TABLE:
            objects = [json_codec.decode(data)]
            return self._encoded(code, self._table(objects, {"resourceVersion": _version(objects)}))
        if self.wanted.shape == PARTIAL:
            return self._encoded(code, self._partial(json_codec.decode(data)))
        if self.wanted.shape:
            raise status.not_acceptable(("application/json",))
        return self._bytes(code, data)

    def _many(self, page: Page) -> Response:
        list_meta = _list_meta(page)
        if self._caches_rows:
            printer, version = self._row_printer(), self._meta_version
            rows = table_rows.encode(page.entries, printer, self.now_s, version)
            head = json_codec.encode(self._table((), list_meta)).removesuffix(b"]}")
            return Response(200, head, self.wanted.encoding, rest=[*rows, _END])
        if self._caches_messages:
            version, kind = self.resource.api_version, self.resource.list_kind
            messages = [self._message(entry) for entry in page.entries]
            head, *rest = protobuf.list_pieces(version, kind, list_meta, messages)
            return Response(200, head, self.wanted.encoding, rest=rest)
        if self.wanted.shape == TABLE:
            return self._list(self._table(map(Entry.decode, page.entries), list_meta), "rows")
        if self.wanted.shape and self.wanted.encoding == JSON and page.entries:
            head = json_codec.encode(self._partial_list((), list_meta)).removesuffix(b"null}")
            item = b"," + self._partial_json(b"%b")
            items = [item % entry.metadata() for entry in page.entries]
            items[0] = b"[" + items[0].removeprefix(b",")
            return Response(200, head, JSON, rest=[*items, _END])
        if self.wanted.encoding == PROTOBUF:
            messages = [entry.message or _metadata_message(entry) for entry in page.entries]
            data = metadata_codec.encode_list(self._meta_version, list_meta, messages)
            return Response(200, data, PROTOBUF)
        if self.wanted.shape:
            return self._encoded(200, self._partial_list(page.entries, list_meta))
        parts = _item_parts(page.entries, self._omitted_prefix())
        return self._bytes(200, b"".join((self._list_head(page), *parts)))

    def _list(self, obj: dict[str, Any], field: str) -> Response:
        """Encode a list one item at a time, and free each item once it is encoded.

        A single orjson call for the whole list would hold the GIL for too long.
        """
        if self.wanted.encoding != JSON or not obj.get(field):
            return self._encoded(200, obj)
        items = obj.pop(field)
        for at, item in enumerate(items):
            items[at] = b"," * bool(at) + json_codec.encode(item)
        head = b'%b,"%b":[' % (json_codec.encode(obj).removesuffix(b"}"), field.encode())
        return Response(200, head, self.wanted.encoding, rest=[*items, _END])

    async def _stored_list(self, page: Page) -> Response:
        """Build a plain JSON list whose items are cut from the stored bytes while it is sent."""
        prefix, size_bytes = self._omitted_prefix(), len(_END) - bool(page.entries)
        for number, items in enumerate(_stored_batches(page.entries), 1):
            skipped = sum([len(prefix) if item.startswith(prefix) else 1 for item in items])
            size_bytes += sum(map(len, items)) - skipped + len(items) * len(_NEXT)
            if number % BATCHES_PER_TURN == 0:
                await asyncio.sleep(0)
        rest = LazyParts(size_bytes, partial(_item_parts, page.entries, prefix))
        return Response(200, self._list_head(page), self.wanted.encoding, rest=rest)

    def _list_head(self, page: Page) -> bytes:
        resource, list_meta = self.resource, _list_meta(page)
        if resources.for_kind(resource.api_version, resource.kind) is None:
            list_meta.setdefault("continue", "")  # Upstream's lists of custom resources have it.
        return b'{"kind":"%b","apiVersion":"%b","metadata":%b,"items":[' % (
            resource.list_kind.encode(),
            resource.api_version.encode(),
            json_codec.encode(list_meta),
        )

    def _omitted_prefix(self) -> bytes:
        """Return the start of a stored object that a list omits.

        That is the opening brace and, for built-in kinds, the kind and apiVersion.
        """
        kind, version = self.resource.kind, self.resource.api_version
        if resources.for_kind(version, kind) is None:
            return b"{"
        return b'{"kind":"%b","apiVersion":"%b",' % (kind.encode(), version.encode())

    def _table(self, objects: Iterable[Any], list_meta: dict[str, Any]) -> dict[str, Any]:
        return printing.table(
            self.resource,
            objects,
            self.now_s,
            include_object=self._include,
            list_meta=list_meta,
            api_version=self._meta_version,
            found=self._printer,
        )

    def _partial(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {"kind": PARTIAL, "apiVersion": self._meta_version, "metadata": obj["metadata"]}

    def _partial_json(self, metadata: bytes) -> bytes:
        parts = PARTIAL.encode(), self._meta_version.encode(), metadata
        return b'{"kind":"%b","apiVersion":"%b","metadata":%b}' % parts

    def _partial_list(self, entries: Sequence[Entry], list_meta: Any) -> dict[str, Any]:
        return {
            "kind": PARTIAL_LIST,
            "apiVersion": self._meta_version,
            "metadata": list_meta,
            "items": [self._partial(entry.decode()) for entry in entries] or None,
        }

    def _encoded(self, code: int, obj: dict[str, Any]) -> Response:
        data = encodings.encode(obj, self.wanted.encoding)
        return Response(code, data, self.wanted.encoding)

    def _bytes(self, code: int, data: bytes) -> Response:
        if self.wanted.encoding != JSON:
            return self._encoded(code, json_codec.decode_response(data))
        return Response(code, data, self.wanted.encoding)

    # -- events of a watch -------------------------------------------------------------------

    @property
    def form(self) -> Hashable:
        """A key that identifies the output format.

        Watchers with equal keys share encoded events.
        """
        wanted = self.wanted
        first = wanted.shape == TABLE and not self._columns_sent
        return wanted.shape, wanted.version, wanted.encoding, self._include, first

    def frame(self, type_: str, data: bytes) -> bytes:
        """Encode one event as a chunk. Only a table's first event describes the columns."""
        if self.wanted.shape != TABLE and self.wanted.encoding != PROTOBUF:
            data = self._partial_json(encoding.metadata_of(data)) if self.wanted.shape else data
            return chunk(b'{"type":"%b","object":%b}\n' % (type_.encode(), data))
        return self._event(type_, self._shown(json_codec.decode(data)))

    def error(self, error: status.ApiError) -> bytes:
        """Encode the ERROR event that ends a watch."""
        return self._event("ERROR", error.status)

    def _event(self, type_: str, obj: dict[str, Any]) -> bytes:
        return encodings.event(type_, obj, self.wanted.encoding)

    def sent(self) -> None:
        """Record that the first event has been sent."""
        self._columns_sent = True

    def _shown(self, obj: dict[str, Any]) -> dict[str, Any]:
        if self.wanted.shape != TABLE:
            return self._partial(obj) if self.wanted.shape else obj
        return printing.table(
            self.resource,
            [obj],
            self.now_s,
            include_object=self._include,
            list_meta={"resourceVersion": _version([obj])},
            api_version=self._meta_version,
            columns_included=not self._columns_sent,
            found=self._printer,
        )

    def bookmark(self, revision: int, initial_end: bool = False) -> bytes:
        """Encode a BOOKMARK event, which contains only a revision."""
        metadata: dict[str, Any] = {"resourceVersion": str(revision)}
        if initial_end:
            metadata["annotations"] = {"k8s.io/initial-events-end": "true"}
        obj: dict[str, Any] = {
            "kind": self.resource.kind,
            "apiVersion": self.resource.api_version,
            "metadata": metadata,
        }
        if self.wanted.shape == PARTIAL:
            obj |= {"kind": PARTIAL, "apiVersion": self._meta_version}
        if self.wanted.shape == TABLE:
            obj = self._bookmark_table(obj)
        elif type_name := schema.type_for(obj["apiVersion"], obj["kind"]):
            omitempty.drop(obj, type_name)  # Upstream sends the zero value of the kind.
            obj = null_fields.added(obj)
        return self._event("BOOKMARK", obj)

    def _bookmark_table(self, obj: dict[str, Any]) -> dict[str, Any]:
        return {
            "kind": TABLE,
            "apiVersion": self._meta_version,
            "metadata": {"resourceVersion": obj["metadata"]["resourceVersion"]},
            "columnDefinitions": None,
            "rows": [{"cells": [], "object": obj}],
        }


def _metadata_message(entry: Entry) -> bytes:
    entry.message = message = metadata_codec.message_of(entry.decode())
    return message


def _list_meta(page: Page) -> dict[str, Any]:
    list_meta: dict[str, Any] = {"resourceVersion": str(page.revision)}
    if page.continue_:
        list_meta["continue"] = page.continue_
    if page.remaining:
        list_meta["remainingItemCount"] = page.remaining
    return list_meta


def _stored_batches(entries: Sequence[Entry]) -> Iterator[list[bytes]]:
    for start in range(0, len(entries), BATCH_ENTRIES):
        yield [entry.data for entry in entries[start : start + BATCH_ENTRIES]]


def _item_parts(entries: Sequence[Entry], prefix: bytes) -> Iterator[Part]:
    """Yield the items of a list without their `prefix`, and then the end of the list.

    The parts are memory views instead of copies. They are created in batches, because the garbage
    collector would otherwise scan two objects per item while a long list is sent.
    """
    for number, items in enumerate(_stored_batches(entries)):
        parts: list[Part] = [_NEXT] * (2 * len(items))
        parts[0] = _NEXT if number else b"{"
        parts[1::2] = [
            memoryview(item)[len(prefix) if item.startswith(prefix) else 1 :] for item in items
        ]
        yield from parts
    yield _END


def _version(objects: Sequence[Any]) -> str:
    return str(objects[0]["metadata"].get("resourceVersion", "")) if objects else ""
