"""Creates the claims of generic ephemeral volumes, owned by their pods."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.storage.volume_protection import claims_of
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

CLAIMS = "persistentvolumeclaims"


class EphemeralVolumeController(Controller):
    name = "ephemeral-volume"
    account = "ephemeral-volume-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._pods = self.informers.indexed("pods", "claim", claims_of)

    def watches(self) -> Sequence[Watch]:
        return [Watch("pods", _that_need_claims), Watch(CLAIMS, self._keys_of_claim)]

    def _keys_of_claim(self, claim: Object) -> Iterable[str]:
        """Return the pods that need a claim of this name, whichever pod owns the current one."""
        return map(meta.key, self._pods.by_index("claim", meta.key(claim)))

    async def reconcile(self, key: str) -> Result | None:
        pod = self._pods.get(key)
        if pod is None or pods.is_deleting(pod) or pods.is_terminated(pod):
            return None
        for claim in claims(pod):
            found = self.informers.of(CLAIMS).get(meta.key(claim))
            if found is None:
                await self._create(pod, claim)
            elif not _is_owned(found, pod):
                self._refuse(pod, claim)
        return None

    async def _create(self, pod: Object, claim: Object) -> None:
        try:
            await self.client.create(CLAIMS, claim)
        except ApiError as error:
            if error.reason == "AlreadyExists":
                name, namespace = claim["metadata"]["name"], claim["metadata"]["namespace"]
                if not _is_owned(await self.client.get(CLAIMS, name, namespace), pod):
                    self._refuse(pod, claim)
                return
            message = f"ephemeral volume {claim['metadata']['name']}: {error}"
            self.events.event(pod, "Warning", "FailedBinding", message)
            raise

    def _refuse(self, pod: Object, claim: Object) -> None:
        """Report that an existing claim is not owned by the pod, which therefore must not use
        it.
        """
        name = claim["metadata"]["name"]
        message = f"PVC {name} was not created for pod {meta.key(pod)} (pod is not owner)"
        self.events.event(pod, "Warning", "FailedBinding", message)


def claims(pod: Object) -> list[Object]:
    """Return the claims for a pod's ephemeral volumes."""
    found = []
    for volume in pod["spec"].get("volumes") or ():
        template = (volume.get("ephemeral") or {}).get("volumeClaimTemplate")
        if not template:
            continue
        given = template.get("metadata") or {}
        metadata = {
            "name": f"{pod['metadata']['name']}-{volume['name']}",
            "namespace": pod["metadata"]["namespace"],
            "labels": given.get("labels") or {},
            "annotations": given.get("annotations") or {},
            "ownerReferences": [meta.owner_reference(pod)],
        }
        spec = copy.deepcopy(template["spec"])
        head = {"apiVersion": "v1", "kind": "PersistentVolumeClaim"}
        found.append({**head, "metadata": metadata, "spec": spec})
    return found


def _that_need_claims(pod: Object) -> Iterable[str]:
    """Yield a pod's key only if it has ephemeral volumes, which most pods do not."""
    volumes = pod["spec"].get("volumes") or ()
    return [meta.key(pod)] if any(volume.get("ephemeral") for volume in volumes) else []


def _is_owned(claim: Object, pod: Object) -> bool:
    return bool((meta.controller_of(claim) or {}).get("uid") == pod["metadata"]["uid"])
