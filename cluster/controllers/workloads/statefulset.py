"""The StatefulSet controller, for pods with stable names, host names and volumes.

`statefulset_decision` determines the order of operations.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch, then_write_status
from cluster.controllers.workloads import adoption, claim_owners, revisions
from cluster.controllers.workloads import statefulset_decision as decision
from cluster.controllers.workloads.pod_control import PodControl, pod_of, when_available
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

STATEFULSETS = "statefulsets.apps"
CLAIMS = "persistentvolumeclaims"


class StatefulSetController(Controller):
    name = "statefulset"
    account = "statefulset-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._sets = self.informers.of(STATEFULSETS)
        self._claims = self.informers.of(CLAIMS)
        self._control = PodControl(self, self._sets, "apps/v1", "StatefulSet")
        self._revisions = self.informers.indexed(revisions.RESOURCE, "controller", adoption.indexer)
        self._history = revisions.History(self.client)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch(STATEFULSETS),
            Watch("pods", self._keys_of_pod),
            Watch(revisions.RESOURCE, adoption.owner_of("StatefulSet")),
            Watch(CLAIMS, self._keys_of_claim),
        ]

    def _keys_of_claim(self, claim: Object) -> Iterable[str]:
        stem = meta.name(claim).rpartition("-")[0]
        sets = self._sets.by_index("namespace", meta.namespace(claim))
        return [meta.key(owner) for owner in sets if stem.endswith(f"-{meta.name(owner)}")]

    def _keys_of_pod(self, pod: Object) -> Iterable[str]:
        """Return the key of the StatefulSet to reconcile when a pod changes.

        This is the pod's owner, or else a StatefulSet that cannot create its own pod because this
        pod has the same name.
        """
        waits = f"{meta.namespace(pod)}/{pod['metadata']['name'].rpartition('-')[0]}"
        return [*self._control.keys_of_pod(pod)] or ([waits] if self._sets.get(waits) else [])

    async def reconcile(self, key: str) -> Result | None:
        owner = self._sets.get(key)
        if owner is None:
            self._control.expected.forget(key)
            return None
        # Check expectations before reading the pods, so that later events are not counted as seen.
        fresh = self._control.expected.satisfied(key)
        by_ordinal = await self._pods_of(owner)
        if pods.is_deleting(owner):
            await self._report_deletion(owner, by_ordinal)
            return None
        history = await self._history.of(owner, adoption.candidates(self._revisions, owner))
        newest = await self._history.current(owner, history)
        update = newest["metadata"]["name"]
        current = await self._current_revision(owner, history) or newest
        now_s = self.clock.wall()
        status = decision.status_of(owner, by_ordinal, current["metadata"]["name"], update, now_s)
        async with then_write_status(lambda _: self._write_status(owner, status)):
            if fresh:
                await self._act(key, owner, by_ordinal, current, newest)
        live = {update, meta.name(current), *map(decision.revision_of, by_ordinal.values())}
        await self._history.truncate(owner, history, live)
        return when_available(owner, by_ordinal.values(), now_s)

    async def _report_deletion(self, owner: Object, by_ordinal: dict[int, Object]) -> None:
        """Write only the status. The garbage collector would delete each new revision again."""
        recorded = owner.get("status") or {}
        current = recorded.get("currentRevision", "")
        update = recorded.get("updateRevision", "")
        status = decision.status_of(owner, by_ordinal, current, update, self.clock.wall())
        await self._write_status(owner, status)

    async def _current_revision(self, owner: Object, history: Sequence[Object]) -> Object | None:
        """Return the revision that the status names. A stale cache must not lift a partition."""
        name = (owner.get("status") or {}).get("currentRevision")
        if not name:
            return None
        cached = next((each for each in history if meta.name(each) == name), None)
        return cached or await self.client.find(revisions.RESOURCE, name, meta.namespace(owner))

    async def _pods_of(self, owner: Object) -> dict[int, Object]:
        """Return the set's pods by ordinal. Only pods with matching names are adopted."""
        name = owner["metadata"]["name"]
        found = self._control.candidates(owner)
        named = [pod for pod in found if decision.ordinal_of(pod, name) is not None]
        mine = await self._control.claim(owner, named)
        return {decision.ordinal_of(pod, name) or 0: pod for pod in mine}

    async def _act(
        self,
        key: str,
        owner: Object,
        by_ordinal: Mapping[int, Object],
        current: Object,
        update: Object,
    ) -> None:
        now_s = self.clock.wall()
        plan = decision.step(owner, by_ordinal, update["metadata"]["name"], now_s)
        leaving = {}
        for ordinal, pod in by_ordinal.items():
            if ordinal in decision.ordinals(owner) and not pods.is_deleting(pod):
                await self._retain(owner, ordinal, pod)
            else:
                leaving[ordinal] = pod
            await self._restore_labels(ordinal, pod)
        # Claims are created before their pod, and again whenever the pod is pending.
        creatable = [n for n in plan.create if not self._waits_for_claims(owner, n)]
        waiting = [n for n, pod in by_ordinal.items() if pods.phase(pod) == "Pending"]
        for ordinal in [*creatable, *(n for n in waiting if n in decision.ordinals(owner))]:
            await self._claim_volumes(owner, ordinal)
        new = [self._pod(owner, ordinal, current, update) for ordinal in creatable]
        await self._control.create(key, owner, new)
        # A pod that waits for its turn in a scale-down must not take its claims with it yet.
        if plan.may_scale_down:
            for ordinal, pod in leaving.items():
                await self._retain(owner, ordinal, pod)
        reason = "the pod is outside its ordinals, has finished, or has an old revision"
        await self._control.delete(key, owner, plan.delete, reason)

    def _pod(self, owner: Object, ordinal: int, current: Object, update: Object) -> Object:
        kept = int((owner.get("status") or {}).get("currentReplicas") or 0)
        chosen = current if decision.uses_current(owner, ordinal, kept) else update
        shaped = revisions.apply(owner, chosen)
        template = decision.identity(shaped, ordinal, chosen["metadata"]["name"])
        return pod_of(owner, f"{owner['metadata']['name']}-{ordinal}", template)

    async def _restore_labels(self, ordinal: int, pod: Object) -> None:
        name, metadata = meta.name(pod), pod["metadata"]
        if pods.is_active(pod) and (metadata.get("labels") or {}).get(decision.POD_NAME) != name:
            labels = {decision.POD_NAME: name, decision.POD_INDEX: str(ordinal)}
            patch = {"metadata": {"uid": metadata["uid"], "labels": labels}}
            await self.client.patch("pods", name, patch, meta.namespace(pod))

    def _waits_for_claims(self, owner: Object, ordinal: int) -> bool:
        """Whether a new pod must wait, because it would use a claim that is being deleted."""
        for template in decision.claims(owner, ordinal):
            claim = self._claims.get(meta.key(template))
            if claim and pods.is_deleting(claim):
                message = f"cannot create pod {ordinal} until claim {meta.name(claim)} is deleted"
                self.events.event(owner, "Warning", "FailedCreate", message)
                return True
            if claim and claim_owners.awaits_collection(claim, owner, ordinal):
                return True
        return False

    async def _claim_volumes(self, owner: Object, ordinal: int) -> None:
        for claim in decision.claims(owner, ordinal):
            name = claim["metadata"]["name"]
            if self._claims.get(meta.key(claim)) is not None:
                continue
            wanted = decision.claim_owner(owner, ordinal, None)
            if wanted is not None:
                claim["metadata"]["ownerReferences"] = [meta.owner_reference(wanted)]
            try:
                await self.client.create(CLAIMS, claim)
            except ApiError as error:
                if error.reason != "AlreadyExists":
                    message = f"create Claim {name} failed: {error}"
                    self.events.event(owner, "Warning", "FailedCreate", message)
                    raise

    async def _retain(self, owner: Object, ordinal: int, pod: Object) -> None:
        """Update the claims' owner references according to the retention policy."""
        wanted = decision.claim_owner(owner, ordinal, pod)
        for template in decision.claims(owner, ordinal):
            claim = self._claims.get(meta.key(template))
            owners = claim and claim_owners.corrected(claim, owner, pod, wanted)
            if claim is not None and owners is not None:
                metadata = {**claim["metadata"], "ownerReferences": owners}
                await self.client.update(CLAIMS, {**claim, "metadata": metadata})

    async def _write_status(self, owner: Object, status: Object) -> None:
        if status != (owner.get("status") or {}):
            new = {**owner, "status": status}
            await self.client.update(STATEFULSETS, new, subresource="status")
