"""ServiceAccount: assigns each pod a service account and mounts its token.

The token is in a projected volume together with the API server's CA and the namespace, where
in-cluster clients expect them.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from cluster.apiserver.admission.chain import Plugin, Review
from cluster.machinery import status, token_volume
from cluster.machinery.meta import Object
from cluster.storage import offload

FindServiceAccount = Callable[[str, str], Awaitable[Object | None]]

DEFAULT = "default"
MIRROR = "kubernetes.io/config.mirror"
MOUNT_PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
VOLUME_PREFIX = "kube-api-access-"


def plugin(find: FindServiceAccount, suffix: Callable[[], str]) -> Plugin:
    """Return the ServiceAccount plugin. `suffix` generates a suffix for the token volume's name."""

    async def admit(review: Review) -> None:
        pod = review.new
        new = review.operation == "create" and not review.subresource
        if not new or pod is None or review.resource.plural != "pods":
            return
        if MIRROR in (pod["metadata"].get("annotations") or {}):
            return
        spec = pod.setdefault("spec", {})
        name = spec.get("serviceAccountName") or DEFAULT
        spec["serviceAccountName"] = spec["serviceAccount"] = name
        account = await find(review.namespace, name)
        if account is None and name != DEFAULT:  # The default account is about to be created.
            text = (
                f"error looking up service account {review.namespace}/{name}: "
                f'serviceaccount "{name}" not found'
            )
            raise status.forbidden(review.resource, review.name, text)
        if account and not spec.get("imagePullSecrets") and account.get("imagePullSecrets"):
            spec["imagePullSecrets"] = account["imagePullSecrets"]
        if _automounts(spec, account or {}):
            await offload.compute(_mount, spec, VOLUME_PREFIX + suffix())

    return admit


def _automounts(spec: Object, account: Object) -> bool:
    """Return whether to mount the service account token.

    The pod's setting takes precedence over the service account's. The default is true.
    """
    for said in (spec, account):
        if said.get("automountServiceAccountToken") is not None:
            return bool(said["automountServiceAccountToken"])
    return True


def _mount(spec: Object, volume: str) -> None:
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    mounted = False
    for container in containers:
        mounts = container.get("volumeMounts") or []
        if any(mount.get("mountPath") == MOUNT_PATH for mount in mounts):
            continue
        own = {"name": volume, "readOnly": True, "mountPath": MOUNT_PATH}
        container["volumeMounts"] = [*mounts, own]
        mounted = True
    if mounted:
        added = {"name": volume, "projected": token_volume.projection()}
        spec["volumes"] = [*(spec.get("volumes") or ()), added]
