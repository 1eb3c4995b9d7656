"""Lets a node request only the token audiences that the pod's volumes use.

This is upstream's ServiceAccountNodeAudienceRestriction. To allow another audience, grant the node
the verb `request-serviceaccounts-token-audience` with the audience as the resource and the service
account as the resource name.
"""

from __future__ import annotations

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.authz.attributes import Attributes, Authorizer
from cluster.apiserver.lookup import Lookup
from cluster.machinery import resources, status
from cluster.machinery.meta import Object

VERB = "request-serviceaccounts-token-audience"
_DRIVERS = "storage.k8s.io/v1/csidrivers"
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
        missing = list[str]()
        for volume in pod["spec"].get("volumes") or ():
            try:
                name = _driver(volume) or await self._driver_of(pod, volume)
                driver = await self._require(_DRIVERS, "", name) if name else {}
            except status.ApiError as error:
                missing.append(error.message)
                continue
            requests = (driver.get("spec") or {}).get("tokenRequests") or ()
            if audience in [each.get("audience", "") for each in requests]:
                return
        if missing:
            text = f'error validating audience "{audience}": {", ".join(missing)}'
            raise status.forbidden(review.resource, review.name, text)
        asked = Attributes(
            review.user, VERB, "", "", "v1", audience, "", review.namespace, review.name
        )
        if not (await self._authorizer.decide(asked)).allowed:
            text = (
                f'audience "{audience}" not found in pod spec volume, {review.user.name} is not '
                "authorized to request tokens for this audience"
            )
            raise status.forbidden(review.resource, review.name, text)

    async def _require(self, key: str, namespace: str, name: str) -> Object:
        obj = await self._lookup.find(key, namespace, name) if name else None
        if obj is None:
            raise status.not_found(resources.find(key).group_kind.lower(), name)
        return obj

    async def _driver_of(self, pod: Object, volume: Object) -> str:
        """Return the CSI driver behind a volume's claim, or ""."""
        named = (volume.get("persistentVolumeClaim") or {}).get("claimName", "")
        if not named and volume.get("ephemeral"):
            named = f"{pod['metadata']['name']}-{volume['name']}"
        if not named:
            return ""
        namespace = pod["metadata"]["namespace"]
        claim = await self._require("v1/persistentvolumeclaims", namespace, named)
        bound = await self._require("v1/persistentvolumes", "", claim["spec"].get("volumeName", ""))
        return _driver(bound["spec"])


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
