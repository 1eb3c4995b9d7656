"""Lets a node request only the token audiences that the pod's volumes use.

This is upstream's ServiceAccountNodeAudienceRestriction. To allow another audience, grant the node
the verb `request-serviceaccounts-token-audience` with the audience as the resource and the service
account as the resource name.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.authz.attributes import Attributes, Authorizer
from cluster.apiserver.lookup import Lookup
from cluster.machinery import status
from cluster.machinery.meta import Object

VERB = "request-serviceaccounts-token-audience"
_MIGRATED = {
    "awsElasticBlockStore": "ebs.csi.aws.com",
    "azureDisk": "disk.csi.azure.com",
    "azureFile": "file.csi.azure.com",
    "cinder": "cinder.csi.openstack.org",
    "gcePersistentDisk": "pd.csi.storage.gke.io",
    "portworxVolume": "pxd.portworx.com",
    "vsphereVolume": "csi.vsphere.vmware.com",
}


class NodeAudiences:
    def __init__(self, lookup: Lookup, authorizer: Authorizer) -> None:
        self._lookup, self._authorizer = lookup, authorizer

    async def check(self, review: Review, pod: Object) -> None:
        """Raise a 403 if a node requests a token for this pod with a forbidden audience."""
        audiences = ((review.new or {}).get("spec") or {}).get("audiences") or []
        if len(audiences) > 1:
            text = "node may only request 0 or 1 audiences"
            raise status.forbidden(review.resource, review.name, text)
        audience = audiences[0] if audiences else ""
        if audience in _projected(pod):
            return
        async for driver in self._drivers(pod):
            requests = (driver.get("spec") or {}).get("tokenRequests") or ()
            if audience in [each.get("audience", "") for each in requests]:
                return
        asked = Attributes(
            review.user, VERB, "", "", "", audience, "", review.namespace, review.name
        )
        if not audience or not (await self._authorizer.decide(asked)).allowed:
            text = (
                f'audience "{audience}" not found in pod spec volume, {review.user.name} is not '
                "authorized to request tokens for this audience"
            )
            raise status.forbidden(review.resource, review.name, text)

    async def _drivers(self, pod: Object) -> AsyncIterator[Object]:
        """Yield the CSIDrivers of the pod's volumes."""
        for volume in pod["spec"].get("volumes") or ():
            name = _driver(volume) or await self._driver_of(pod, volume)
            key = "storage.k8s.io/v1/csidrivers"
            driver = await self._lookup.find(key, "", name) if name else None
            if driver is not None:
                yield driver

    async def _driver_of(self, pod: Object, volume: Object) -> str:
        """Return the CSI driver behind a volume's claim, or ""."""
        named = (volume.get("persistentVolumeClaim") or {}).get("claimName", "")
        if not named and volume.get("ephemeral"):
            named = f"{pod['metadata']['name']}-{volume['name']}"
        if not named:
            return ""
        namespace = pod["metadata"]["namespace"]
        claim = await self._lookup.find("v1/persistentvolumeclaims", namespace, named) or {}
        bound = (claim.get("spec") or {}).get("volumeName")
        found = await self._lookup.find("v1/persistentvolumes", "", bound) if bound else None
        return _driver((found or {}).get("spec") or {})


def _driver(source: Object) -> str:
    """Return the CSI driver of a volume source, or the one that has replaced its in-tree type."""
    migrated = (driver for kind, driver in _MIGRATED.items() if kind in source)
    return str((source.get("csi") or {}).get("driver") or next(migrated, ""))


def _projected(pod: Object) -> set[str]:
    return {
        (source["serviceAccountToken"].get("audience") or "")
        for volume in pod["spec"].get("volumes") or ()
        for source in (volume.get("projected") or {}).get("sources") or ()
        if source.get("serviceAccountToken")
    }
