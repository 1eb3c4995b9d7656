"""Adopts, creates and deletes the pods of one kind of owner, in batches.

Requests that the cache does not show yet are kept as expectations, so that none is repeated.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable, Iterable, Sequence

from cluster.client import Informer, UnknownOutcome
from cluster.controllers import namespaces, pods
from cluster.controllers.framework import Controller, Result
from cluster.controllers.removal import log_deletion
from cluster.controllers.workloads import adoption
from cluster.controllers.workloads.expectations import Expectations
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

ATTEMPTS = 3
"""How many times to try creating a pod when there is no response."""
PREFIX_LENGTH_MAX = 58
BURST = 500
"""The most pods created or deleted in one pass, like upstream's burstReplicas."""


def when_available(owner: Object, every: Iterable[Object], now_s: float) -> Result | None:
    """Return a Result that requeues the owner when its next ready pod becomes available, or
    None.
    """
    min_ready_s = pods.min_ready_s(owner)
    waits = [pods.available_in_s(pod, min_ready_s, now_s) for pod in every]
    known = [wait for wait in waits if wait is not None]
    return Result(min(known) + 0.05) if known else None


class PodControl:
    """Manages pods for the controller of `owners`, whose kind is (`api_version`, `kind`)."""

    def __init__(
        self, controller: Controller, owners: Informer, api_version: str, kind: str
    ) -> None:
        self._controller = controller
        self._owners = owners
        self._kind = (api_version, kind)
        self._choose = controller.context.seams.randomness.choice
        owners.add_index("namespace", lambda obj: [meta.namespace(obj)])
        self.pods = controller.informers.indexed("pods", "controller", adoption.indexer)
        self._namespaces = controller.informers.of("namespaces")
        self.expected = Expectations(controller.clock)
        self._unconfirmed: dict[str, Object] = {}
        """By key: the latest BURST pods whose creation timed out and may still take effect."""
        self.pods.subscribe(self._observe)

    def owns(self, reference: Object | None) -> bool:
        """Whether the reference points to an owner of this controller's kind."""
        return reference is not None and self._kind == (
            reference["apiVersion"],
            reference["kind"],
        )

    def keys_of_pod(self, pod: Object) -> Iterable[str]:
        """Return the key of a pod's owner, or of all owners that could adopt an orphan."""
        namespace = meta.namespace(pod)
        reference = meta.controller_of(pod)
        if reference is not None:
            return [f"{namespace}/{reference['name']}"] if self.owns(reference) else []
        labels = pod["metadata"].get("labels")
        return [
            meta.key(owner)
            for owner in self._owners.by_index("namespace", namespace)
            if adoption.selector_of(owner).matches(labels)
        ]

    def candidates(self, owner: Object) -> list[Object]:
        return adoption.candidates(self.pods, owner)

    async def claim(
        self, owner: Object, candidates: Iterable[Object], finalizers: Sequence[str] = ()
    ) -> list[Object]:
        """Adopt and release pods by their labels, and return the owner's pods."""
        return await adoption.claim(self._controller.client, owner, candidates, "pods", finalizers)

    def name(self, prefix: str) -> str:
        """Generate a pod name as the API server would.

        Choosing it here makes creation safe to retry.
        """
        return prefix[:PREFIX_LENGTH_MAX] + "".join(
            self._choose(meta.SUFFIX_LETTERS) for _ in range(5)
        )

    def names(self, prefix: str, count: int) -> list[str]:
        found: dict[str, None] = {}
        while len(found) < count:
            found[self.name(prefix)] = None
        return [*found]

    async def create(self, key: str, owner: Object, new: Sequence[Object]) -> None:
        """Create pods in batches of 1, 2, 4 and so on, stopping at the first failure.

        Nothing is created in a terminating namespace.
        """
        if self._is_ending(meta.namespace(owner)):
            return
        by_name = {pod["metadata"]["name"]: pod for pod in self._reuse_unconfirmed(new)}
        self.expected.expect_creations(key, set(by_name))
        tried: set[str] = set()

        async def create(name: str) -> None:
            tried.add(name)
            try:
                await self._create_one(key, owner, by_name[name])
            except BaseException:
                self.expected.created(key, name)
                raise

        try:
            await slow_start([*by_name], create)
        finally:
            for name in by_name.keys() - tried:
                self.expected.created(key, name)

    def _reuse_unconfirmed(self, new: Sequence[Object]) -> list[Object]:
        """Replace each pod with an unconfirmed pod that differs only in its name, if there is one.

        With a new name, both requests could succeed and the owner would have a duplicate pod.
        """
        spare = {
            key: _unnamed(pod)
            for key, pod in self._unconfirmed.items()
            if self.pods.get(key) is None
        }
        chosen = []
        for pod in new:
            unnamed = _unnamed(pod)
            match = next((key for key, earlier in spare.items() if earlier == unnamed), None)
            if match is None:
                chosen.append(pod)
            else:
                del spare[match]
                chosen.append(self._unconfirmed[match])
        return chosen

    def _record_unconfirmed(self, pod: Object) -> None:
        self._unconfirmed[meta.key(pod)] = pod
        if len(self._unconfirmed) > BURST:
            del self._unconfirmed[next(iter(self._unconfirmed))]

    def _is_ending(self, namespace: str) -> bool:
        found = self._namespaces.get(namespace)
        return found is not None and pods.is_deleting(found)

    async def _create_one(self, key: str, owner: Object, pod: Object) -> None:
        events = self._controller.events
        try:
            await self._create_surely(pod)
        except ApiError as error:
            if namespaces.is_ending(error):
                self.expected.created(key, pod["metadata"]["name"])
                return  # The owner is being deleted with its namespace.
            events.event(owner, "Warning", "FailedCreate", f"Error creating: {error}")
            raise
        name = pod["metadata"]["name"]
        events.event(owner, "Normal", "SuccessfulCreate", f"Created pod: {name}")

    async def _create_surely(self, pod: Object) -> None:
        """Create a pod, and retry if there is no response. Its fixed name makes that safe."""
        repeated = meta.key(pod) in self._unconfirmed
        for attempt in range(ATTEMPTS):
            try:
                await self._controller.client.create("pods", pod)
                return
            except UnknownOutcome:
                self._record_unconfirmed(pod)
                if attempt == ATTEMPTS - 1:
                    raise
            except ApiError as error:
                if repeated and error.reason == "AlreadyExists" and await self._is_there(pod):
                    return
                if error.reason == "Timeout":
                    self._record_unconfirmed(pod)
                if error.reason != "Timeout" or attempt == ATTEMPTS - 1:
                    raise
            repeated = True

    async def _is_there(self, pod: Object) -> bool:
        """Whether the existing pod with that name is the one that we tried to create."""
        metadata = pod["metadata"]
        found = await self._controller.client.get("pods", metadata["name"], metadata["namespace"])
        mine, its = meta.controller_of(pod), meta.controller_of(found)
        return mine is not None and its is not None and mine["uid"] == its["uid"]

    async def delete(
        self,
        key: str,
        owner: Object,
        chosen: Sequence[Object],
        reason: str,
        *,
        whatever_they_do: bool = False,
    ) -> None:
        """Delete pods concurrently.

        By default, a pod is deleted only if it has not changed, because the cache may be stale and
        an unready pod may have become ready. Changed pods are reconsidered later. Set
        `whatever_they_do` to delete the pods unconditionally.
        """
        self.expected.expect_deletions(key, {pod["metadata"]["uid"] for pod in chosen})

        async def delete(pod: Object) -> None:
            metadata = pod["metadata"]
            try:
                await self._controller.client.delete(
                    "pods", metadata["name"], metadata["namespace"], uid=metadata["uid"],
                    resource_version=None if whatever_they_do else metadata["resourceVersion"],
                )  # fmt: skip
            except BaseException as error:
                self.expected.deleted(key, metadata["uid"])
                if isinstance(error, ApiError):
                    if error.code in (404, 409):
                        return
                    message = f"Error deleting: {error}"
                    self._controller.events.event(owner, "Warning", "FailedDelete", message)
                raise
            log_deletion("pods", meta.key(pod), f"{self._controller.name} {key}: {reason}")
            message = f"Deleted pod: {metadata['name']}"
            self._controller.events.event(owner, "Normal", "SuccessfulDelete", message)

        raise_first(await asyncio.gather(*map(delete, chosen), return_exceptions=True))

    def _observe(self, kind: str, old: Object | None, new: Object | None) -> None:
        """Update expectations. A terminating pod counts as deleted."""
        pod = new or old or {}
        self._unconfirmed.pop(meta.key(pod), None)
        self.expected.appeared(meta.namespace(pod), pod["metadata"]["name"])
        if kind == "delete" or pods.is_deleting(pod):
            self.expected.vanished(pod["metadata"]["uid"])


def _unnamed(pod: Object) -> Object:
    return pod | {"metadata": pod["metadata"] | {"name": ""}}


def pod_of(owner: Object, name: str, template: Object | None = None) -> Object:
    """Build a pod from the owner's template, or from `template`, with an owner reference."""
    made = copy.deepcopy(template or owner["spec"].get("template") or {})
    given = made.get("metadata") or {}
    kept = {k: given[k] for k in ("labels", "annotations", "finalizers") if given.get(k)}
    metadata = kept | {
        "name": name,
        "generateName": f"{owner['metadata']['name']}-",
        "namespace": owner["metadata"]["namespace"],
        "ownerReferences": [meta.owner_reference(owner)],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": made.get("spec") or {}}


async def slow_start(names: list[str], create: Callable[[str], Awaitable[None]]) -> None:
    """Call `create` in batches of 1, 2, 4 and so on, stopping after the first failure."""
    size = 1
    while names:
        batch, names = names[:size], names[size:]
        raise_first(await asyncio.gather(*map(create, batch), return_exceptions=True))
        size *= 2


def raise_first(results: Iterable[object]) -> None:
    """Raise the first exception in the results of `asyncio.gather`, if there is one."""
    for result in results:
        if isinstance(result, BaseException):
            raise result
