"""Creates ResourceClaims from templates for pods, and releases unused claims.

Keys are "pod:NAMESPACE/NAME" and "claim:NAMESPACE/NAME".
"""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from cluster.client.pods import patch_status
from cluster.controllers import finalizers, pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.removal import remove
from cluster.machinery import meta, pod_claims
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError, not_found

CLAIMS = "resourceclaims.resource.k8s.io"
TEMPLATES = "resourceclaimtemplates.resource.k8s.io"
POD_CLAIM_NAME = "resource.kubernetes.io/pod-claim-name"
FINALIZER = "resource.kubernetes.io/delete-protection"
MAX_BASE_CHARS = 63 - 6
"""The maximum length of a generated name without its suffix."""


class ResourceClaimController(Controller):
    name = "resourceclaim"
    account = "resource-claim-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._claims = self.informers.indexed(CLAIMS, "owner", _owner_uid)
        self._pods = self.informers.indexed("pods", "claim template", _template_keys)
        self._pods.add_index("bound claim", _claim_keys_if_bound)

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("pods", self._of_pod),
            Watch(CLAIMS, self._of_claim),
            Watch(TEMPLATES, self._of_template),
        ]

    def _of_pod(self, pod: Object) -> Iterable[str]:
        """Yield the keys of a pod and of the claims that it may have reserved."""
        if not pod["spec"].get("resourceClaims") and not pod_claims.of_extended_resources(pod):
            return
        yield f"pod:{meta.key(pod)}"
        for name in pod_claims.existing(pod):
            yield f"claim:{meta.namespace(pod)}/{name}"
        for claim in self._claims.by_index("owner", pod["metadata"]["uid"]):
            yield f"claim:{meta.key(claim)}"

    def _of_claim(self, claim: Object) -> Iterable[str]:
        yield f"claim:{meta.key(claim)}"
        for pod in self._pods.by_index("bound claim", meta.key(claim)):
            yield f"pod:{meta.key(pod)}"
        owner = meta.controller_of(claim)
        if owner is not None and owner["kind"] == "Pod":
            yield f"pod:{meta.namespace(claim)}/{owner['name']}"

    def _of_template(self, template: Object) -> Iterable[str]:
        """Yield the keys of the pods that may be waiting for this template."""
        for pod in self._pods.by_index("claim template", meta.key(template)):
            yield f"pod:{meta.key(pod)}"

    async def reconcile(self, key: str) -> Result | None:
        kind, _, name = key.partition(":")
        if kind == "pod":
            pod = self._pods.get(name)
            if pod is not None and not pods.is_deleting(pod) and not pods.is_terminated(pod):
                await self._make(pod)
                await self._reserve(pod)
        else:
            claim = self._claims.get(name)
            if claim is not None:
                await self._let_go(claim)
        return None

    # -- claims of pods ----------------------------------------------------------------------

    async def _make(self, pod: Object) -> None:
        """Create the claims for a pod's templates and record their names in its status."""
        recorded = (pod.get("status") or {}).get("resourceClaimStatuses") or []
        statuses = {each["name"]: each for each in recorded}
        owned = set(map(meta.name, self._claims.by_index("owner", pod["metadata"]["uid"])))
        for entry in pod["spec"].get("resourceClaims") or ():
            name = entry["name"]
            # A status without a claim's name means that the pod needs no claim.
            if name in statuses and statuses[name].get("resourceClaimName") in (None, *owned):
                continue
            if entry.get("resourceClaimTemplateName"):
                statuses[name] = {"name": name, "resourceClaimName": await self._made(pod, entry)}
        if list(statuses.values()) != recorded:
            await patch_status(self.client, pod, {"resourceClaimStatuses": list(statuses.values())})

    async def _reserve(self, pod: Object) -> None:
        """Reserve the allocated claims of a pod that was bound without the scheduler."""
        user = {"resource": "pods", "name": meta.name(pod), "uid": pod["metadata"]["uid"]}
        shared = {each.get("resourceClaimName") for each in pod["spec"].get("resourceClaims") or ()}
        for claim in filter(None, map(self._claims.get, _claim_keys_if_bound(pod))):
            status = claim.get("status") or {}
            users = status.get("reservedFor") or []
            may_use = meta.name(claim) in shared or _owner_uid(claim) == [user["uid"]]
            if may_use and status.get("allocation") and user not in users:
                reserved = {**claim, "status": {**status, "reservedFor": [*users, user]}}
                await self.client.update(CLAIMS, reserved, subresource="status")

    async def _made(self, pod: Object, wanted: Object) -> str:
        """Return the name of a pod's claim for a template, creating the claim if necessary.

        An existing claim is found by its owner reference, not through the pod's status.
        """
        for claim in self._claims.by_index("owner", pod["metadata"]["uid"]):
            annotations = claim["metadata"].get("annotations") or {}
            if annotations.get(POD_CLAIM_NAME) == wanted["name"]:
                return str(claim["metadata"]["name"])
        namespace, template = meta.namespace(pod), wanted["resourceClaimTemplateName"]
        found = self.informers.of(TEMPLATES).get(f"{namespace}/{template}")
        try:
            if found is None:
                raise not_found(TEMPLATES, template)
            made = await self._create(claim_of(pod, wanted["name"], found))
        except ApiError as error:
            message = f"PodResourceClaim {wanted['name']}: {error}"
            self.events.event(pod, "Warning", "FailedResourceClaimCreation", message)
            raise
        return str(made["metadata"]["name"])

    async def _create(self, claim: Object) -> Object:
        """Create a pod's claim, or return the claim that an earlier reconciliation created."""
        try:
            return await self.client.create(CLAIMS, claim)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
        existing = await self.client.get(CLAIMS, claim["metadata"]["name"], meta.namespace(claim))
        if _owner_uid(existing) == _owner_uid(claim):
            return existing
        del claim["metadata"]["name"]  # Another object has the name, so use `generateName`.
        return await self.client.create(CLAIMS, claim)

    # -- claims that are not needed any more ---------------------------------------------------

    async def _let_go(self, claim: Object) -> None:
        held = (claim.get("status") or {}).get("reservedFor") or []
        staying = [each for each in held if not await self._is_done(claim, each)]
        deleting = bool(claim["metadata"].get("deletionTimestamp"))
        protected = FINALIZER in meta.finalizers(claim)
        allocated = bool((claim.get("status") or {}).get("allocation"))
        releases = staying != held or (not staying and deleting and allocated and protected)
        if releases:
            claim = await self._release(claim, staying)
        # The scheduler adds the finalizer before it allocates, so keep the finalizer in between.
        is_over = (releases or deleting) and not (claim.get("status") or {}).get("allocation")
        if protected and not staying and is_over:
            claim = await finalizers.remove(self.client, CLAIMS, claim, FINALIZER)
        if not staying and not deleting:
            await self._delete_of_done_pod(claim)

    async def _is_done(self, claim: Object, holder: Object) -> bool:
        """Whether a claim's consumer no longer needs it.

        This is always False for consumers other than pods.
        """
        if holder.get("resource") != "pods" or holder.get("apiGroup"):
            return False
        namespace, name = meta.namespace(claim), holder["name"]
        pod = self.informers.of("pods").get(f"{namespace}/{name}")
        if pod is None or pod["metadata"]["uid"] != holder["uid"]:
            pod = await self.client.find("pods", name, namespace)
        if pod is None:
            return True
        return pod["metadata"]["uid"] != holder["uid"] or _will_not_run(pod)

    async def _release(self, claim: Object, staying: list[Object]) -> Object:
        """Remove finished pods from the claim's reservations, and deallocate it if none remain."""
        changed = copy.deepcopy(claim)
        status = changed.setdefault("status", {})
        status["reservedFor"] = staying
        if not staying and FINALIZER in meta.finalizers(claim):  # The scheduler allocated it.
            for part in ("reservedFor", "allocation", "devices"):
                status.pop(part, None)
        return await self.client.update(CLAIMS, changed, subresource="status")

    async def _delete_of_done_pod(self, claim: Object) -> None:
        """Delete a finished pod's claim. The garbage collector handles deleted pods."""
        owner = meta.controller_of(claim)
        if owner is None or owner["kind"] != "Pod":
            return
        pod = self.informers.of("pods").get(f"{meta.namespace(claim)}/{owner['name']}")
        if pod is None or pod["metadata"]["uid"] != owner["uid"] or not _will_not_run(pod):
            return
        await remove(self.client, CLAIMS, claim, "its pod will not run again")


def claim_of(pod: Object, name: str, template: Object) -> Object:
    """Build a pod's claim from a template.

    The name is deterministic, so that a stale cache cannot cause a second claim.
    """
    given = template["spec"].get("metadata") or {}
    base = f"{pod['metadata']['name']}-{name}"[:MAX_BASE_CHARS].rstrip(".")
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": {
            "name": f"{base}-{meta.stable_suffix(pod, name)}",
            "generateName": f"{base}-",
            "namespace": meta.namespace(pod),
            "labels": dict(given.get("labels") or {}),
            "annotations": {**(given.get("annotations") or {}), POD_CLAIM_NAME: name},
            "ownerReferences": [meta.owner_reference(pod) | {"blockOwnerDeletion": False}],
        },
        "spec": copy.deepcopy(template["spec"].get("spec") or {}),
    }


def _will_not_run(pod: Object) -> bool:
    return pods.is_terminated(pod) or (pods.is_deleting(pod) and not pods.node_name(pod))


def _claim_keys_if_bound(pod: Object) -> list[str]:
    names = pod_claims.existing(pod) if pods.node_name(pod) else ()
    return [f"{meta.namespace(pod)}/{name}" for name in names]


def _template_keys(pod: Object) -> set[str]:
    return {
        f"{meta.namespace(pod)}/{name}"
        for claim in pod["spec"].get("resourceClaims") or ()
        if (name := claim.get("resourceClaimTemplateName"))
    }


def _owner_uid(claim: Object) -> list[str]:
    owner = meta.controller_of(claim)
    return [owner["uid"]] if owner is not None else []
