"""Derives kube-apiserver's metric labels from a request."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from cluster.apiserver.routing import Target
from cluster.http.messages import Request

VERBS = {"get": "GET", "list": "LIST", "watch": "WATCH", "create": "POST", "update": "PUT",
         "patch": "PATCH", "delete": "DELETE", "deletecollection": "DELETE"}  # fmt: skip
METHODS = frozenset({"GET", "POST", "PUT", "PATCH", "DELETE"})
CONNECTS = frozenset({"attach", "exec", "log", "portforward", "proxy"})
APPLY = "application/apply-patch+yaml"


class Labels(NamedTuple):
    """Metric labels. Object names are omitted so that the number of series is bounded."""

    verb: str
    dry_run: str = ""
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    scope: str = ""
    """The request's scope: resource, namespace or cluster."""


_labels = lru_cache(1024)(Labels)


def of(request: Request, target: Target | None) -> Labels:
    """Return a request's metric labels. `target` is None unless it is for a served resource."""
    if target is None:
        method = "GET" if request.method == "HEAD" else request.method
        return Labels(method if method in METHODS else "other")
    dry_run = _dry_run(request.query["dryRun"]) if "dryRun" in request.query else ""
    place = target.group, target.version, target.plural, target.subresource
    return _labels(_verb(request, target), dry_run, *place, _scope(target))


def _verb(request: Request, target: Target) -> str:
    if target.subresource in CONNECTS:
        return "CONNECT"
    if target.verb == "patch" and request.headers.get("content-type") == APPLY:
        return "APPLY"
    return VERBS.get(target.verb, "other")


def _scope(target: Target) -> str:
    if target.name or target.verb == "create":
        return "resource"
    return "namespace" if target.namespace else "cluster"


def _dry_run(values: list[str]) -> str:
    return "All" if set(values) == {"All"} else "invalid" if any(values) else ""
