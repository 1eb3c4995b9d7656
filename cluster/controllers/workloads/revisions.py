"""ControllerRevisions: the past templates of a DaemonSet or StatefulSet, for rollbacks."""

from __future__ import annotations

import copy
import json
from collections.abc import Collection, Sequence
from typing import Any

from cluster.client import Client
from cluster.controllers.removal import log_deletion
from cluster.controllers.workloads import adoption
from cluster.controllers.workloads.deployment_facts import comparable_template
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

RESOURCE = "controllerrevisions.apps"
HASH = "controller-revision-hash"
DEFAULT_LIMIT = 10


def data_of(owner: Object) -> Object:
    """Return the patch that restores the current template, as `kubectl rollout undo` sends it.

    The keys are sorted because other tools compare the serialized patch.
    """
    patch = {"spec": {"template": {**owner["spec"]["template"], "$patch": "replace"}}}
    ordered: Object = json.loads(json.dumps(patch, sort_keys=True))
    return ordered


def apply(owner: Object, revision: Object) -> Object:
    """Return a copy of the owner whose pod template is taken from `revision`."""
    template = copy.deepcopy(revision["data"]["spec"]["template"])
    template.pop("$patch", None)
    return {**owner, "spec": {**owner["spec"], "template": template}}


def hash_of(data: Object, collisions: int) -> str:
    return meta.hashed(json.dumps([data, collisions], sort_keys=True), 10)


def digest_of(revision: Object) -> str:
    """Return the hash label of a DaemonSet's revision. An adopted revision may have none."""
    return str((revision["metadata"].get("labels") or {}).get(HASH) or meta.name(revision))


def by_number(revisions: Sequence[Object]) -> list[Object]:
    return sorted(revisions, key=lambda r: (int(r["revision"]), r["metadata"]["name"]))


def same_data(one: Object, other: Object) -> bool:
    """Whether two revisions restore the same template."""
    return bool(one == other or _comparable(one) == _comparable(other))


def _comparable(data: Object) -> Any:
    template = (data.get("spec") or {}).get("template") or {}
    return comparable_template(template)


def surplus(owner: Object, revisions: Sequence[Object], live: Collection[str]) -> list[Object]:
    """Return the oldest revisions beyond revisionHistoryLimit, or none if that is negative.

    Revisions whose names are in `live` are kept. Only in a DaemonSet do they count
    towards the limit, apart from the newest.
    """
    limit = int(owner["spec"].get("revisionHistoryLimit", DEFAULT_LIMIT))
    if limit < 0:
        return []
    old = [r for r in by_number(revisions) if r["metadata"]["name"] not in live]
    counted = len(revisions) - 1 if owner.get("kind") == "DaemonSet" else len(old)
    return old[: max(0, counted - limit)]


class History:
    """Reads and writes the ControllerRevisions of DaemonSets and StatefulSets."""

    def __init__(self, client: Client) -> None:
        self._client = client

    async def of(self, owner: Object, cached: Sequence[Object]) -> list[Object]:
        """Return an owner's revisions, oldest first, and adopt matching orphans."""
        return by_number(await adoption.claim(self._client, owner, cached, RESOURCE))

    async def current(self, owner: Object, revisions: list[Object]) -> Object:
        """Find or create the revision of the current template, and make it the newest."""
        data = data_of(owner)
        newest = int(revisions[-1]["revision"]) if revisions else 0
        equal = [r for r in revisions if same_data(r.get("data") or {}, data)]
        if not equal:
            made = await self._create(owner, data, newest + 1)
            revisions.append(made)
            return made
        found = equal[-1]
        if int(found["revision"]) < newest:
            raised = await self._client.update(RESOURCE, {**found, "revision": newest + 1})
            revisions[:] = by_number([raised if r is found else r for r in revisions])
            return raised
        return found

    async def _create(self, owner: Object, data: Object, number: int) -> Object:
        """Create a revision named by its template's hash, with a new hash after a collision."""
        metadata, collisions = owner["metadata"], 0
        while True:
            digest = hash_of(data, collisions)
            revision = _revision(owner, data, number, digest)
            try:
                return await self._client.create(RESOURCE, revision)
            except ApiError as error:
                if error.reason != "AlreadyExists":
                    raise
            name = revision["metadata"]["name"]
            found = await self._client.get(RESOURCE, name, metadata["namespace"])
            controller = meta.controller_of(found) or {}
            ours = controller.get("uid") == metadata["uid"]
            if ours and same_data(found.get("data") or {}, data):
                return found
            collisions += 1

    async def truncate(
        self, owner: Object, revisions: Sequence[Object], live: Collection[str]
    ) -> None:
        for revision in surplus(owner, revisions, live):
            name, namespace = revision["metadata"]["name"], meta.namespace(owner)
            try:
                await self._client.delete(RESOURCE, name, namespace)
            except ApiError as error:
                if error.code != 404:
                    raise
            else:
                log_deletion(RESOURCE, meta.key(revision), "it exceeds revisionHistoryLimit")


def _revision(owner: Object, data: Object, number: int, digest: str) -> Object:
    labels = (owner["spec"]["template"].get("metadata") or {}).get("labels") or {}
    metadata = {
        "name": f"{owner['metadata']['name'][:223]}-{digest}",
        "namespace": owner["metadata"]["namespace"],
        "labels": {**labels, HASH: digest},
        "annotations": dict(owner["metadata"].get("annotations") or {}),
        "ownerReferences": [meta.owner_reference(owner)],
    }
    head = {"apiVersion": "apps/v1", "kind": "ControllerRevision"}
    return {**head, "metadata": metadata, "data": data, "revision": number}
