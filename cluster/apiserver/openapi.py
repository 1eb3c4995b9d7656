"""Serves OpenAPI documents. Each is built on first use and cached with an ETag."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Protocol

from cluster.apiserver import etags
from cluster.apiserver.catalogue import Catalogue
from cluster.apiserver.descriptions import Descriptions
from cluster.apiserver.negotiation import JSON
from cluster.apiserver.served_resource import ServedResource
from cluster.http.accept import parse_accept
from cluster.http.messages import Request, Response
from cluster.machinery import openapi, status
from cluster.machinery.codec import json_codec
from cluster.machinery.resources import Resource
from cluster.storage.offload import LazyValue

V2_PATH = "/openapi/v2"
V3_PATH = "/openapi/v3"
V2_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
V2_PROTOBUF_ANSWERED = V2_PROTOBUF.replace("@", ".")  # Go refuses to parse a type with an "@"
V2_JSON = "application/com.github.proto-openapi.spec.v2@v1.0+json"
CACHE_FOREVER = "public, immutable, max-age=31536000"
V3_FORM, V2_JSON_FORM, V2_PROTOBUF_FORM = "v3/", "v2", "v2pb"
BARE_V3_FORM = "v3-bare/"
Document = LazyValue[tuple[bytes, str]]
"""A body and its hash. A worker thread builds both from a snapshot of the catalogue."""


class Others(Protocol):
    """Provides the OpenAPI documents of aggregated servers. `generation` changes with them."""

    @property
    def generation(self) -> int: ...

    def index(self) -> Mapping[str, str]:
        """Return the OpenAPI v3 URLs by `apis/GROUP/VERSION`."""
        ...

    def document(self, root: str) -> bytes | None:
        """Return the OpenAPI v3 document of a group version, if this server provides it."""
        ...

    def v2_documents(self) -> Sequence[dict[str, Any]]: ...


class OpenApi:
    """Serves the OpenAPI documents of the catalogue's resources.

    When a resource changes, only the affected documents are rebuilt.
    """

    def __init__(self, catalogue: Catalogue, release: str, others: Others) -> None:
        self._catalogue, self._release, self._others = catalogue, release, others
        self._generation = -1, -1
        self._roots: dict[str, list[Resource]] = {}
        self._served: dict[str, ServedResource] = {}
        self._made: dict[str, Document] = {}
        self._descriptions = Descriptions()

    async def answer(self, request: Request) -> Response | None:
        """Serve an OpenAPI document, or return None if there is none at the request's path."""
        path = request.path.rstrip("/")
        if not path.startswith("/openapi/"):
            return None
        self._follow()
        if path == V2_PATH:
            return await self._v2(request)
        if path == V3_PATH:
            return etags.respond(request, *await self._index(), JSON)
        root = path.removeprefix(V3_PATH + "/")
        remote = self._others.document(root)
        if root == path or (root not in self._roots and remote is None):
            return None
        body, tag = (remote, etags.of(remote)) if remote is not None else await self._v3(root)
        response = etags.respond(request, body, tag, JSON)
        if request.parameter("hash") == tag:
            response.headers["Cache-Control"] = CACHE_FOREVER
        return response

    def _follow(self) -> None:
        """Discard the documents of groups whose resources have changed."""
        now = self._catalogue.generation, self._others.generation
        if self._generation == now:
            return
        self._generation = now
        served = dict(self._catalogue.served)
        roots = openapi.paths_by_group_version(self._catalogue.resources)
        for root in {*roots, *self._roots}:
            if self._members(root, roots, served) != self._members(root, self._roots, self._served):
                self._made.pop(V3_FORM + root, None)
                self._made.pop(BARE_V3_FORM + root, None)
        for name in (V2_JSON_FORM, V2_PROTOBUF_FORM):
            self._made.pop(name, None)
        self._roots, self._served = roots, served

    def _members(
        self,
        root: str,
        roots: Mapping[str, Sequence[Resource]],
        served: Mapping[str, ServedResource],
    ) -> list[ServedResource]:
        found = (served.get(f"{r.api_version}/{r.plural}") for r in roots.get(root, ()))
        return [each for each in found if each is not None]

    def _schemas(self, served: Sequence[ServedResource]) -> list[openapi.CustomSchema]:
        return [
            openapi.CustomSchema(k.resource, k.schema, k.registry.strategy.selectable)
            for k in served
            if k.schema is not None
        ]

    async def _v2(self, request: Request) -> Response:
        for clause in parse_accept(request.headers.get("accept", "") or JSON):
            if clause.name in (JSON, V2_JSON, "*/*", "application/*"):
                made = self._v2_document(V2_JSON_FORM, json_codec.encode)
                return etags.respond(request, *await made.get(), JSON)
            if clause.name == V2_PROTOBUF:
                made = self._v2_document(V2_PROTOBUF_FORM, openapi.encode_v2_protobuf)
                return etags.respond(request, *await made.get(), V2_PROTOBUF_ANSWERED)
        raise status.not_acceptable((JSON, V2_PROTOBUF))

    def _v2_document(self, name: str, encode: Callable[[dict[str, Any]], bytes]) -> Document:
        if name not in self._made:
            custom = self._schemas(list(self._served.values()))
            served, others = self._catalogue.resources, list(self._others.v2_documents())

            def make() -> bytes:
                own = openapi.v2_document(served, self._release, custom, self._descriptions.of)
                return encode(openapi.merged(own, others))

            self._made[name] = LazyValue(partial(_tagged, make))
        return self._made[name]

    async def _index(self) -> tuple[bytes, str]:
        """Build the OpenAPI v3 index, which lists each document's URL with its hash.

        The hashes exclude descriptions, so that those are loaded only when a document is requested.
        """
        bare = {root: self._v3_document(BARE_V3_FORM, root, None) for root in self._roots}
        urls = {root: f"{V3_PATH}/{root}?hash={(await bare[root].get())[1]}" for root in bare}
        urls |= self._others.index()
        paths = {root: {"serverRelativeURL": url} for root, url in urls.items()}
        return _tagged(partial(json_codec.encode, {"paths": paths}))

    async def _v3(self, root: str) -> tuple[bytes, str]:
        full = self._v3_document(V3_FORM, root, self._descriptions.of)
        bare = self._v3_document(BARE_V3_FORM, root, None)
        return (await full.get())[0], (await bare.get())[1]

    def _v3_document(self, form: str, root: str, describe: openapi.Describe | None) -> Document:
        if form + root not in self._made:
            custom = self._schemas(self._members(root, self._roots, self._served))
            build = partial(openapi.v3_document, self._roots[root], self._release, custom, describe)
            self._made[form + root] = LazyValue(
                partial(_tagged, lambda: json_codec.encode(build()))
            )
        return self._made[form + root]


def _tagged(make: Callable[[], bytes]) -> tuple[bytes, str]:
    body = make()
    return body, etags.of(body)
