"""Keeps a Lease in kube-system for each running API server.

List them with `kubectl -n kube-system get leases -l apiserver.kubernetes.io/identity`.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib

from actors.seams import Seams
from cluster.apiserver.served_resource import ServedResource
from cluster.machinery import keys, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.storage.options import DeleteOptions, Preconditions

NAMESPACE = "kube-system"
LABEL, COMPONENT = "apiserver.kubernetes.io/identity", "kube-apiserver"
DURATION_S, RENEW_S = 3600, 10.0


class IdentityLease:
    """Renews this API server's identity Lease, and deletes the expired Leases of other servers.

    Call `refresh` frequently. It renews the Lease once every RENEW_S seconds.
    """

    def __init__(self, served: ServedResource, seams: Seams, server: str) -> None:
        """Create the Lease manager.

        `served` is the Lease resource, and `server` is this server's name.
        """
        self._registry, self._seams, self._server = served.registry, seams, server
        self.name = name_of(server)
        self._holder = f"{self.name}_{seams.randomness.randbytes(16).hex()}"
        self._renewed_s = float("-inf")

    async def refresh(self) -> None:
        """Renew the Lease if it is due. Raises ApiError or StoreError on failure."""
        now_s = self._seams.clock.now()
        if now_s - self._renewed_s < RENEW_S:
            return
        try:
            await self._registry.update(NAMESPACE, self.name, self._renewed)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
            await self._registry.create(await self._renewed(self._new()))
        self._renewed_s = now_s
        await self._remove_ended()

    def _new(self) -> Object:
        labels = {LABEL: COMPONENT, "kubernetes.io/hostname": self._server}
        metadata = {"name": self.name, "namespace": NAMESPACE, "labels": labels}
        return {"kind": "Lease", "apiVersion": "coordination.k8s.io/v1", "metadata": metadata}

    async def _renewed(self, lease: Object) -> Object:
        lease["spec"] = {
            "holderIdentity": self._holder,
            "leaseDurationSeconds": DURATION_S,
            "renewTime": meta.format_micro_time(self._seams.clock.wall()),
        }
        return lease

    async def _remove_ended(self) -> None:
        cache = self._registry.cache
        for entry in list(cache.entries(keys.prefix(cache.resource, NAMESPACE))):
            if entry.labels.get(LABEL) != COMPONENT:
                continue
            lease = entry.decode()
            if has_ended(lease, self._seams.clock.wall()):
                same = Preconditions(resource_version=lease["metadata"]["resourceVersion"])
                with contextlib.suppress(ApiError):  # already deleted, or renewed meanwhile
                    options = DeleteOptions(preconditions=same)
                    await self._registry.delete(NAMESPACE, meta.name(lease), options)


def name_of(server: str) -> str:
    """Return the Lease name. Like upstream's, it is a hash that hides the host name."""
    digest = hashlib.sha256(f"{server}/{COMPONENT}".encode()).digest()[:16]
    return f"apiserver-{base64.b32encode(digest).decode().rstrip('=').lower()}"


def has_ended(lease: Object, now_s: float) -> bool:
    """Return whether the Lease has expired."""
    spec = lease.get("spec") or {}
    renewed = spec.get("renewTime")
    duration_s = float(spec.get("leaseDurationSeconds") or DURATION_S)
    return not renewed or meta.parse_time(renewed) + duration_s < now_s
