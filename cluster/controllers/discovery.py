"""A discovery client, which also finds custom and aggregated resources."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from cluster.client import Client
from cluster.machinery import meta, resources
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError, failure

FORM = "APIGroupDiscoveryList"
ACCEPT = ",".join(
    [
        *(f"application/json;g=apidiscovery.k8s.io;v={v};as={FORM}" for v in ("v2", "v2beta1")),
        "application/json",
    ]
)
UNABLE = "unable to retrieve the complete list of server APIs"


@dataclass(frozen=True)
class ServedResources:
    """All resources in all versions, with each group's preferred version first.

    `failed` holds the errors of the group versions whose aggregated server does not respond.
    """

    resources: tuple[Resource, ...]
    failed: Mapping[str, str]

    @property
    def problem(self) -> str:
        """The discovery failures in client-go's wording, or "" if there are none."""
        if not self.failed:
            return ""
        told = ", ".join(f"{name}: {text}" for name, text in sorted(self.failed.items()))
        return f"Discovery failed for some groups, {len(self.failed)} failing: {UNABLE}: {told}"

    @property
    def preferred(self) -> list[Resource]:
        """Each resource once, in the most preferred version of its group that serves it."""
        found: dict[str, Resource] = {}
        for resource in self.resources:
            found.setdefault(resource.group_resource, resource)
        return list(found.values())


async def served(client: Client) -> ServedResources:
    """Discover all resources. Raises ApiError if the API server itself fails."""
    core, groups = await asyncio.gather(_get(client, "/api"), _get(client, "/apis"))
    if groups.get("kind") != FORM:
        return await _one_by_one(client, groups)
    found: list[Resource] = []
    failed: dict[str, str] = {}
    for group in [*core["items"], *groups["items"]]:
        name = group["metadata"].get("name") or ""
        for version in group["versions"]:
            full = f"{name}/{version['version']}" if name else version["version"]
            if version.get("freshness") == "Stale":
                failed[full] = f"stale GroupVersion discovery: {full}"
            else:
                found += _aggregated(full, version.get("resources") or ())
    return ServedResources(tuple(found), failed)


async def of_kind(client: Client, api_version: str, kind: str) -> Resource:
    """Return the resource for a kind, using discovery if it is not built in.

    Raises a 404 ApiError if the kind is not served.
    """
    known = resources.for_kind(api_version, kind)
    if known is not None:
        return known
    answer = await _get(client, f"/apis/{api_version}")
    found = [r for r in _listed(api_version, answer.get("resources") or ()) if r.kind == kind]
    if not found:
        raise failure(404, "NotFound", f"no matches for kind {api_version} {kind}")
    return found[0]


async def of_reference(client: Client, reference: Object) -> Resource:
    """Return the resource for a reference's group and kind, even if its version is not served.

    Raises a 404 ApiError if no version serves the kind.
    """
    api_version, kind = reference.get("apiVersion") or "v1", reference["kind"]
    if built_in := resources.for_kind(api_version, kind):
        return built_in
    group, version = meta.group_version(api_version)
    matches = [r for r in (await served(client)).resources if (r.group, r.kind) == (group, kind)]
    if not matches:
        raise failure(404, "NotFound", f'no matches for kind "{kind}" in group "{group}"')
    return next((r for r in matches if r.version == version), matches[0])


async def _one_by_one(client: Client, groups: Object) -> ServedResources:
    """Discover each group version with a separate request, for servers older than 1.27."""
    names = ["v1", *(v["groupVersion"] for g in groups["groups"] for v in _versions(g))]
    paths = [f"/apis/{name}" if "/" in name else f"/api/{name}" for name in names]
    answers = await asyncio.gather(*(_get(client, p) for p in paths), return_exceptions=True)
    found: list[Resource] = []
    failed: dict[str, str] = {}
    for name, answer in zip(names, answers, strict=True):
        if isinstance(answer, ApiError):
            failed[name] = answer.message
        elif isinstance(answer, BaseException):
            raise answer
        else:
            found += _listed(name, answer.get("resources") or ())
    return ServedResources(tuple(found), failed)


def _versions(group: Object) -> list[Object]:
    first: Object = group["preferredVersion"]
    return [first, *(v for v in group["versions"] if v != first)]


async def _get(client: Client, path: str) -> Object:
    response = await client.raw("GET", path, headers={"Accept": ACCEPT})
    try:
        body = json_codec.decode(response.body)
    except BadRequest:  # An aggregated server may respond in plain text.
        body = {}
    if response.status != 200:
        if body.get("kind") == "Status":
            raise ApiError(body)
        text = "the server is currently unable to handle the request"
        raise failure(response.status, "ServiceUnavailable", text)
    return body


def _aggregated(group_version: str, entries: Iterable[Object]) -> Iterator[Resource]:
    for entry in entries:
        kind = (entry.get("responseKind") or {}).get("kind") or ""
        namespaced = entry.get("scope") == "Namespaced"
        yield _resource(group_version, entry["resource"], kind, namespaced, entry)


def _listed(group_version: str, entries: Iterable[Object]) -> Iterator[Resource]:
    for entry in entries:
        if "/" not in entry["name"]:
            namespaced = bool(entry["namespaced"])
            yield _resource(group_version, entry["name"], entry["kind"], namespaced, entry)


def _resource(
    group_version: str, plural: str, kind: str, namespaced: bool, entry: Object
) -> Resource:
    group, version = meta.group_version(group_version)
    singular = entry.get("singularName") or entry.get("singularResource") or kind.lower()
    return Resource(
        group=group,
        version=version,
        plural=plural,
        kind=kind,
        namespaced=namespaced,
        singular=singular,
        short_names=tuple(entry.get("shortNames") or ()),
        categories=tuple(entry.get("categories") or ()),
        verbs=tuple(entry.get("verbs") or ()),
        subresources=(),
    )
