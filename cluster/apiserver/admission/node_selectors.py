"""PodNodeSelector: restricts the pods of a namespace to certain nodes.

A namespace sets its selector in an annotation. The configuration (`podNodeSelectorPluginConfig`)
has the default (`clusterDefaultNodeSelector`) and the allowed selectors by namespace.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from cluster.apiserver.admission.chain import Review
from cluster.machinery import status
from cluster.machinery.meta import Object

FindNamespace = Callable[[str], Awaitable[Object | None]]
ANNOTATION = "scheduler.alpha.kubernetes.io/node-selector"
DEFAULT = "clusterDefaultNodeSelector"


class NodeSelectors:
    """The PodNodeSelector plugin. `set` is its mutating step and `check` its validating step."""

    def __init__(self, find_namespace: FindNamespace, config: Mapping[str, Any]) -> None:
        """Create the plugin. Raises ValueError if a configured selector is invalid."""
        self._find_namespace = find_namespace
        found = config.get("podNodeSelectorPluginConfig") or {}
        self._selectors = {name: parse(text) for name, text in found.items()}

    async def set(self, review: Review) -> None:
        pod = review.creates("pods")
        wanted = {} if pod is None else await self._wanted(review)
        if pod is None or not wanted:
            return
        spec = pod.setdefault("spec", {})
        own = spec.get("nodeSelector") or {}
        if any(own.get(key, value) != value for key, value in wanted.items()):
            text = "pod node label selector conflicts with its namespace node label selector"
            raise status.forbidden(review.resource, review.name, text)
        spec["nodeSelector"] = {**wanted, **own}

    async def check(self, review: Review) -> None:
        pod = review.creates("pods")
        allowed = self._selectors.get(review.namespace) if pod is not None else None
        if pod is None or not allowed:
            return
        chosen = (pod.get("spec") or {}).get("nodeSelector") or {}
        if any(allowed.get(key) != value for key, value in chosen.items()):
            text = "pod node label selector labels conflict with its namespace whitelist"
            raise status.forbidden(review.resource, review.name, text)

    async def _wanted(self, review: Review) -> Mapping[str, str]:
        namespace = await self._find_namespace(review.namespace) or {}
        text = ((namespace.get("metadata") or {}).get("annotations") or {}).get(ANNOTATION)
        if text is None:
            return self._selectors.get(DEFAULT, {})
        try:
            return parse(text)
        except ValueError as error:
            raise status.forbidden(review.resource, review.name, str(error)) from error


def parse(text: str) -> dict[str, str]:
    """Parse a node selector such as "a=b, c=d" into a dict. Raises ValueError if it is invalid."""
    found = {}
    for part in filter(None, (each.strip() for each in str(text).split(","))):
        key, equals, value = part.partition("=")
        if not equals or "=" in value:
            raise ValueError(f"invalid selector: [{part}]")
        found[key.strip()] = value.strip()
    return found
