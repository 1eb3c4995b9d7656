"""The objects of one scenario on one control plane, and the transcript of their states."""

from __future__ import annotations

import random
from collections.abc import Awaitable
from typing import TYPE_CHECKING, Any

from fuzz.controllers import view
from fuzz.controllers.nodes import Nodes

from cluster.machinery import meta, resources
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

if TYPE_CHECKING:
    from fuzz.controllers.plane import Plane

Transcript = list[str]
"""For each step, a line with the actions and a line for each change."""
REACTION_S = 4.0


class Diverged(Exception):
    """A step's result differs from the expected one, so later steps cannot be compared."""


class Stage:
    def __init__(
        self, plane: Plane, name: str, namespace: str, expected: Transcript | None = None
    ) -> None:
        self.plane, self.client, self.namespace = plane, plane.client, namespace
        self.random = random.Random(name)
        self.nodes = Nodes(self)
        self.transcript: Transcript = []
        self.reaction_s = REACTION_S
        """How long the scenario's controllers may need after any step."""
        self.refused_since_s = self.refused_for_s = 0.0
        """When the scenario began to refuse creations, and for how long it did."""
        self.load: dict[str, int | None] = {}
        """The value of each metric, in thousandths. None makes a metric unavailable."""
        self.cluster_scoped: list[tuple[str, str]] = []
        self._expected, self._view = expected, view.View()
        self._actions: list[str] = []

    def pick(self, *options: Any) -> Any:
        return self.random.choice(options)

    def scoped(self, name: str) -> str:
        """Return the name for a cluster-scoped object of this scenario."""
        return f"{self.namespace}--{name}"

    def objects(self, resource: str) -> list[Object]:
        return list(self.plane.caches[resource].by_index("scenario", self.namespace))

    def log(self, action: str) -> None:
        self._actions.append(action)

    async def create(
        self, resource: str, name: str, spec: Object | None = None, **fields: Any
    ) -> None:
        kind = resources.find(resource)
        metadata = {"name": name, **fields.pop("metadata", {})}
        obj = {"apiVersion": kind.api_version, "kind": kind.kind, "metadata": metadata, **fields}
        if not kind.namespaced:
            self.cluster_scoped.append((resource, name))
        if spec is not None:
            obj["spec"] = spec
        await self.send(
            f"create {resource}/{name}", self.client.create(kind, obj, self._namespace_of(resource))
        )

    async def patch(self, resource: str, name: str, **patch: Any) -> None:
        subresource = "status" if "status" in patch else ""
        request = self.client.patch(
            resource, name, patch, self._namespace_of(resource), subresource=subresource
        )
        await self.send(f"patch {resource}/{name} {view.text(patch)}", request)

    async def delete(self, resource: str, name: str, propagation: str = "Background") -> None:
        request = self.client.delete(
            resource, name, self._namespace_of(resource), propagation=propagation
        )
        await self.send(f"delete {resource}/{name} {propagation}", request)

    async def send(self, action: str, request: Awaitable[Any]) -> None:
        """Log an action. A refusal is part of the result, but an invalid request is a mistake."""
        try:
            await request
        except ApiError as error:
            if error.code not in (403, 404, 409, 429):
                raise
            action += f" ({error.code})"
        self.log(action)

    async def settle(self, timers_s: float = 0.0) -> None:
        """Finish a step. `timers_s` is the longest timer that the step may have started."""
        if not self._actions:
            return
        expected = None
        if self._expected is not None:
            expected = "".join(self._expected[len(self.transcript) :][:1])
        await self.plane.settle(self, timers_s, lambda: self._step() == expected)
        self.transcript.append(self._step())
        self._view, self._actions = self._describe(), []
        if expected not in (None, self.transcript[-1]):
            raise Diverged

    async def restart_leader(self) -> None:
        await self.plane.restart_leader(self)
        self.log("restart the leader")
        await self.settle()

    def time_ago(self, seconds: float) -> str:
        return meta.format_time(self.plane.started_s - seconds)

    def _namespace_of(self, resource: str) -> str:
        return self.namespace if resources.find(resource).namespaced else ""

    def _describe(self) -> view.View:
        return view.describe({resource: self.objects(resource) for resource in view.RESOURCES})

    def _step(self) -> str:
        lines = ["> " + "; ".join(self._actions), *view.changes(self._view, self._describe())]
        return "\n".join(lines).replace(self.scoped(""), "").replace(self.namespace, "ns")
