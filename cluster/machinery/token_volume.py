"""The projected volume that admission adds to pods for their service account."""

from __future__ import annotations

from cluster.machinery.meta import Object

INJECTED_S = 3607
"""The lifetime that admission requests for pod tokens, which identifies such requests."""
ROOT_CA = "kube-root-ca.crt"


def projection() -> Object:
    """Return a new volume source with the token, the API server's CA and the namespace."""
    namespace = {"apiVersion": "v1", "fieldPath": "metadata.namespace"}
    sources = [
        {"serviceAccountToken": {"expirationSeconds": INJECTED_S, "path": "token"}},
        {"configMap": {"name": ROOT_CA, "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [{"path": "namespace", "fieldRef": namespace}]}},
    ]
    return {"defaultMode": 0o644, "sources": sources}


PROJECTION = projection()
"""Nearly every pod has a source that equals this valid one, so checks can skip that source."""
