"""A bound claim and its volume, for tests of a volume manager without an API server."""

from __future__ import annotations

from typing import Any

from cluster.machinery.meta import Object


class BoundClaim:
    """A client that has the claim `data`, which is bound to the PersistentVolume `pv`."""

    def __init__(self, **volume_spec: Any) -> None:
        size = {"capacity": {"storage": "1Gi"}}
        bound = {"pv.kubernetes.io/bind-completed": "yes"}
        metadata = {"name": "data", "namespace": "ns", "uid": "c", "annotations": bound}
        self.claim: Object = {"metadata": metadata, "spec": {"volumeName": "pv"}, "status": size}
        spec = {"claimRef": {"uid": "c"}, **size, **volume_spec}
        self.volume: Object = {"metadata": {"name": "pv"}, "spec": spec}

    async def get(self, resource: str, _name: str, _namespace: str) -> Object:
        return self.volume if resource == "persistentvolumes" else self.claim


def claim_volume(name: str = "v", **source: Any) -> Object:
    return {"name": name, "persistentVolumeClaim": {"claimName": "data", **source}}
