"""The garbage collector, which deletes dependents according to their owner's propagation policy.

With Background, dependents are deleted after the owner. With Foreground, the owner waits for its
blocking dependents. With Orphan, owner references are removed before the owner is deleted. Objects
with a lifetime (see `expiry`) are deleted when it is over.

The ownership graph is used only to find candidates. Owners are then checked with the API server,
and each deletion has the examined resource version as a precondition.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass, field

from actors.tasks import Tasks
from cluster.client import ClientError, Informer
from cluster.client.informer import Handler
from cluster.client.timeouts import timeout
from cluster.controllers import discovery
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.garbage_collection.expiry import Expiry
from cluster.controllers.garbage_collection.ownership_graph import (
    FOREGROUND,
    ORPHAN,
    Node,
    OwnershipGraph,
)
from cluster.controllers.removal import log_deletion
from cluster.machinery import lifetimes
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource, for_kind
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

IGNORED = {"events", "events.events.k8s.io"}
GONE_MAX = 4096
"""How many deleted owners to cache. UIDs are never reused, so one lookup is enough."""
MIN_DISCOVERY_S = 1.0
UNSEEN_OWNER_S = 30.0
PASS_ON_S = 2.0
"""The timeout for checking non-blocking dependents, if only the foreground finalizer is left."""


class UnknownKind(ClientError):
    """An owner's kind is not in discovery, because it is new or was removed. Retry later."""


class InvalidOwner(Exception):
    """A cluster-scoped object names a namespaced owner, which no retry can find."""


@dataclass
class Owners:
    """An object's owner references, grouped by the state of the owners."""

    solid: list[Object] = field(default_factory=list)
    dangling: list[Object] = field(default_factory=list)
    waiting: list[Object] = field(default_factory=list)


class GarbageCollector(Controller):
    """The garbage collector. Its work queue is keyed by object UID."""

    name = "garbage-collector"
    account = "generic-garbage-collector"
    workers = 8
    discovery_s = 30.0
    sync_s = 30.0

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._graph = OwnershipGraph()
        self._expiry = Expiry(self.clock)
        self._kinds: dict[tuple[str, str], Resource] = {}
        self._followed: dict[str, Informer] = {}
        self._own: list[Informer] = []  # A list keeps simulations deterministic.
        self._gone: OrderedDict[tuple[str, str, str, str], None] = OrderedDict()
        self._unknown = asyncio.Event()
        self._ready = False
        self._complete = False

    def watches(self) -> Sequence[Watch]:
        return []

    async def background(self) -> None:
        """Watch all served resources, including new ones.

        Nothing is deleted before the first sync.
        """
        tasks = Tasks(self.clock)
        try:
            while True:
                try:
                    await self._follow()
                except (ApiError, ClientError):
                    self.metrics.failed += 1
                    await self.clock.sleep(1.0)
                    continue
                if not tasks.running:
                    tasks.keep("expiry", lambda: self._expiry.run(self._touch))
                await self._until_news()
        finally:
            await tasks.stop()
            for informer in self._own:
                await informer.stop()

    async def _until_news(self) -> None:
        """Wait until API discovery should be refreshed.

        The wait ends early if an owner reference to an unknown kind was seen.
        """
        await self.clock.sleep(MIN_DISCOVERY_S)
        with contextlib.suppress(TimeoutError):
            async with timeout(self.clock, self.discovery_s):
                await self._unknown.wait()
        self._unknown.clear()

    async def _follow(self) -> None:
        """Start and stop informers to match the resources that API discovery reports.

        If discovery fails for a group version, its existing informers are kept.
        """
        served = await discovery.served(self.client)
        kept = {k: r for k, r in self._kinds.items() if r.api_version in served.failed}
        self._kinds = kept | {(r.api_version, r.kind): r for r in served.resources}
        wanted = {_full_name(r): r for r in served.preferred if _collectable(r)}
        for name in self._followed.keys() - wanted.keys():
            informer = self._followed[name]
            if informer in self._own and informer.resource.api_version not in served.failed:
                await self._drop(name)
        for name in wanted.keys() - self._followed.keys():
            self._followed[name] = informer = self._informer(wanted[name])
            informer.subscribe(self._handler(wanted[name]))
        await self._synced()
        self._begin()

    def _informer(self, resource: Resource) -> Informer:
        """Return a shared informer if there is one, or else start a metadata-only informer."""
        if shared := self.informers.existing(resource):
            return shared
        informer = Informer(self.client, resource, metadata_only=True)
        self._own.append(informer)
        informer.start()
        return informer

    async def _synced(self) -> None:
        """Wait for the informers to sync, with a timeout.

        A kind may be impossible to list, for example because its conversion webhook is down. This
        does not block the deletion of orphans, because their owners are checked with the API
        server. It does block owners that are waiting for their dependents, because some dependents
        may be of that kind.
        """
        self._complete = False
        with contextlib.suppress(TimeoutError):
            async with timeout(self.clock, self.sync_s):
                for informer in self._followed.values():
                    await informer.synced()
                self._complete = True

    async def _drop(self, name: str) -> None:
        informer = self._followed.pop(name)
        self._own.remove(informer)
        await informer.stop()
        for obj in informer.list():
            self._remove(obj["metadata"]["uid"])

    def _begin(self) -> None:
        """Build the ownership graph and enable garbage collection, once the informers have
        synced.

        Any earlier, an owner that had not been listed yet would appear to be deleted.
        """
        if self._ready:
            return
        self._ready = True
        for informer in self._followed.values():
            for obj in informer.list():
                self._put(informer.resource, obj)

    def _handler(self, resource: Resource) -> Handler:
        def handle(kind: str, old: Object | None, new: Object | None) -> None:
            if new is not None:
                self._put(resource, new)
            elif old is not None:
                self._touch(self._remove(old["metadata"]["uid"]))

        return handle

    def _put(self, resource: Resource, obj: Object) -> None:
        node, lifetime = Node.of(resource, obj), None
        try:
            lifetime = lifetimes.of(resource.kind, obj)
        except ValueError as error:
            self._warn(node, "InvalidLifetime", str(error))
        self._expiry.track(node.uid, lifetime)
        self._touch(self._graph.put(node))
        if self._expiry.is_over(node.uid):
            self._touch({node.uid})

    def _remove(self, uid: str) -> set[str]:
        self._expiry.track(uid, None)
        return self._graph.remove(uid)

    def _touch(self, uids: set[str]) -> None:
        for uid in uids if self._ready else ():
            self.queue.add(uid)

    async def reconcile(self, key: str) -> Result | None:
        node = self._graph.get(key)
        if node is None:
            return None
        if (node.orphans_dependents or node.deletes_dependents) and not self._complete:
            return Result(1.0)
        if node.orphans_dependents:
            await self._orphan(node)
        elif node.deletes_dependents:
            await self._finish_foreground(node)
        elif not node.deleting and (cause := self._expiry.cause(key)):
            await self._expire(node, *cause)
        elif not node.deleting:
            await self._judge(node)
        return None

    async def _expire(self, node: Node, reason: str, message: str) -> None:
        """Delete an object whose lifetime is over. After a conflict, its new version is queued."""
        if node.resource.group_resource == "pods":
            # A refused condition must not keep the pod. After a conflict, the deletion fails too.
            with contextlib.suppress(ApiError):
                node = await self._mark_disrupted(node, reason, message)
        await self._delete(node, Owners(), message)

    async def _mark_disrupted(self, node: Node, reason: str, message: str) -> Node:
        """Record the cause of a pod's deletion for its watchers, and return the new version."""
        condition = {"type": "DisruptionTarget", "status": "True"}
        condition |= {"reason": reason, "message": message}
        patch = {
            "metadata": {"resourceVersion": node.version},
            "status": {"conditions": [condition]},
        }
        pod = await self.client.patch(
            "pods", node.name, patch, node.namespace, kind="strategic", subresource="status"
        )
        return Node.of(node.resource, pod)

    async def _orphan(self, owner: Node) -> None:
        for dependent in self._graph.dependents(owner.uid):
            await self._drop_owners(dependent, {owner.uid})
        await self._drop_finalizer(owner, ORPHAN)

    async def _finish_foreground(self, owner: Node) -> None:
        """Advance the foreground deletion of an owner.

        If no dependent blocks the deletion, remove the owner's finalizer. Otherwise, enqueue the
        blocking dependents.
        """
        blocking = [n for n in self._graph.dependents(owner.uid) if n.blocks(owner.uid)]
        if not blocking:
            await self._pass_foreground_on(owner)
            await self._drop_finalizer(owner, FOREGROUND)
        for dependent in blocking:
            if not dependent.deletes_dependents:
                self.queue.add(dependent.uid)

    async def _pass_foreground_on(self, owner: Node) -> None:
        """Check the dependents that do not block an owner, while the owner has its finalizer."""
        dependents = self._graph.dependents(owner.uid)
        if owner.finalizers != {FOREGROUND}:
            # Another finalizer keeps the owner, which its dependents would then take for alive.
            await self._judge_all(dependents)
            return
        # A dependent passes the policy on to its own dependents only if it sees the finalizer.
        # This is best effort, because these dependents must not block the owner.
        parents = [each for each in dependents if self._graph.dependents(each.uid)]
        with contextlib.suppress(TimeoutError, ClientError):
            async with timeout(self.clock, PASS_ON_S):
                await self._judge_all(parents)

    async def _judge_all(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            with contextlib.suppress(ApiError, UnknownKind):
                await self._judge(node)

    async def _judge(self, node: Node) -> None:
        """Delete an object if it is garbage, retrying with the live object if the cached one is
        stale.
        """
        if await self._judged(node):
            return
        latest = await self._live(node)
        if latest is None:
            self._touch(self._remove(node.uid))
        elif not await self._judged(Node.of(node.resource, latest)):
            self.queue.add_rate_limited(node.uid)

    async def _judged(self, node: Node) -> bool:
        """Check one version of an object, and delete it if it is garbage.

        Returns False, without deleting anything, if that version is stale.
        """
        if not node.owners or node.deleting:
            return True
        try:
            owners = await self._classify(node)
        except InvalidOwner as error:
            self._warn(node, "OwnerRefInvalidNamespace", str(error))
            return True
        for reference in owners.dangling:
            foreign = self._graph.get(reference["uid"])
            if foreign is not None and foreign.namespace not in ("", node.namespace):
                text = f"the owner {reference['name']} does not exist in namespace {node.namespace}"
                self._warn(node, "OwnerRefInvalidNamespace", text)
        if any(self._graph.get(reference["uid"]) is None for reference in owners.solid):
            # No event reports the deletion of an owner that no informer has seen.
            self.queue.add_after(node.uid, UNSEEN_OWNER_S)
        lost = {r["uid"] for r in [*owners.dangling, *owners.waiting]}
        if owners.solid and lost:
            await self._drop_owners(node, lost)
        elif not owners.solid:
            names = ", ".join(f"{each['kind']} {each['name']}" for each in node.owners)
            return await self._delete(node, owners, f"its owners are gone or terminating: {names}")
        return True

    def _warn(self, node: Node, reason: str, message: str) -> None:
        kind = {"apiVersion": node.resource.api_version, "kind": node.resource.kind}
        subject = {**kind, "namespace": node.namespace, "name": node.name, "uid": node.uid}
        self.events.event(subject, "Warning", reason, message)

    async def _classify(self, node: Node) -> Owners:
        owners = Owners()
        for reference in node.owners:
            owner = await self._owner(node, reference)
            if owner is None:
                owners.dangling.append(reference)
            elif owner.deletes_dependents:
                owners.waiting.append(reference)
            else:
                owners.solid.append(reference)
        return owners

    async def _owner(self, node: Node, reference: Object) -> Node | None:
        """Get an owner from the API server, or None if no object with that UID exists."""
        resource = self._kinds.get((reference["apiVersion"], reference["kind"])) or for_kind(
            reference["apiVersion"], reference["kind"]
        )
        if resource is None:
            self._unknown.set()
            raise UnknownKind(f"unknown owner kind {reference['apiVersion']} {reference['kind']}")
        if resource.namespaced and not node.namespace:
            raise InvalidOwner(
                f"a {resource.kind} cannot own a cluster-scoped object: remove the reference"
            )
        namespace = node.namespace if resource.namespaced else ""
        uid, name = reference["uid"], reference["name"]
        known = uid, _full_name(resource), namespace, name
        if known in self._gone:
            return None
        latest = await self._live(Node(uid, resource, namespace, name, (), frozenset(), False))
        if latest is not None:
            return Node.of(resource, latest)
        self._gone[known] = None
        if len(self._gone) > GONE_MAX:
            self._gone.popitem(last=False)
        return None

    async def _live(self, node: Node) -> Object | None:
        """Get the object from the API server, or None if its UID has changed or it is gone."""
        try:
            found = await self.client.get(node.resource, node.name, node.namespace)
        except ApiError as error:
            if error.code == 404:
                return None
            raise
        return found if found["metadata"]["uid"] == node.uid else None

    async def _delete(self, node: Node, owners: Owners, reason: str) -> bool:
        """Delete an object. Return False if its UID or resource version has changed.

        The object's finalizers determine the propagation policy, unless an owner in foreground
        deletion is waiting for the object's dependents.
        """
        dependents = self._graph.dependents(node.uid)
        if owners.waiting and dependents:
            await self._break_cycles(node, dependents)
            policy = "Foreground"
        elif ORPHAN in node.finalizers:
            policy = "Orphan"
        else:
            policy = "Foreground" if FOREGROUND in node.finalizers else "Background"
        try:
            await self.client.delete(
                node.resource,
                node.name,
                node.namespace,
                propagation=policy,
                uid=node.uid,
                resource_version=node.version,
            )
        except ApiError as error:
            if error.code not in (404, 409):
                raise
            return error.code == 404
        key = f"{node.namespace}/{node.name}" if node.namespace else node.name
        log_deletion(node.resource.group_resource, key, reason)
        return True

    async def _break_cycles(self, node: Node, dependents: Sequence[Node]) -> None:
        """Clear `blockOwnerDeletion` if a dependent is also in foreground deletion, to avoid a
        deadlock.
        """
        for dependent in dependents:
            if dependent.deletes_dependents:
                references = [{**r, "blockOwnerDeletion": False} for r in node.owners]
                patch = {"ownerReferences": references, "resourceVersion": node.version}
                await self._patch(node, patch)
                return

    async def _drop_owners(self, node: Node, uids: set[str]) -> None:
        latest = await self._live(node)
        if latest is None:
            return
        metadata = latest["metadata"]
        old = metadata.get("ownerReferences") or []
        kept = [reference for reference in old if reference["uid"] not in uids]
        if len(kept) != len(old):
            version = metadata["resourceVersion"]
            await self._patch(node, {"ownerReferences": kept, "resourceVersion": version})

    async def _drop_finalizer(self, node: Node, finalizer: str) -> None:
        latest = await self._live(node)
        if latest is None:
            return
        metadata = latest["metadata"]
        old = metadata.get("finalizers") or []
        if finalizer in old:
            kept = [name for name in old if name != finalizer]
            version = metadata["resourceVersion"]
            await self._patch(node, {"finalizers": kept, "resourceVersion": version})

    async def _patch(self, node: Node, metadata: Object) -> None:
        """Patch the metadata. A conflict is raised so that the object is reconciled again."""
        try:
            await self.client.patch(
                node.resource, node.name, {"metadata": metadata}, node.namespace
            )
        except ApiError as error:
            if error.code != 404:
                raise


def _collectable(resource: Resource) -> bool:
    verbs = {"list", "watch", "delete"}
    return verbs <= set(resource.verbs) and resource.group_resource not in IGNORED


def _full_name(resource: Resource) -> str:
    return f"{resource.api_version}/{resource.plural}"
