"""Publishes `kube-public/cluster-info`, the cluster's address and CA for joining nodes.

As with kubeadm, it is a world-readable kubeconfig without a user. The bootstrap signer adds the
token signatures.
"""

from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

from cluster.apiserver.served_resource import ServedResource
from cluster.apiserver.settings import ApiServerSettings
from cluster.machinery.codec import yaml_codec
from cluster.machinery.status import ApiError

NAMESPACE, NAME, KEY = "kube-public", "cluster-info", "kubeconfig"


async def ensure(served: ServedResource, settings: ApiServerSettings) -> None:
    """Write the ConfigMap, if the `cluster_info` setting gives a public URL."""
    if not settings.cluster_info:
        return
    wanted = kubeconfig(settings.cluster_info, Path(settings.tls["ca"]).read_bytes())
    try:
        await served.registry.create({
            "kind": "ConfigMap",
            "apiVersion": "v1",
            "metadata": {"name": NAME, "namespace": NAMESPACE},
            "data": {KEY: wanted},
        })  # fmt: skip
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise
        await served.registry.update(NAMESPACE, NAME, lambda old: _changed(old, wanted))


async def _changed(old: dict[str, Any], wanted: str) -> dict[str, Any]:
    return {**old, "data": {**(old.get("data") or {}), KEY: wanted}}


def kubeconfig(url: str, ca: bytes) -> str:
    cluster = {"certificate-authority-data": base64.b64encode(ca).decode(), "server": url}
    document: dict[str, Any] = {
        "apiVersion": "v1",
        "clusters": [{"cluster": cluster, "name": ""}],
        "contexts": None,
        "current-context": "",
        "kind": "Config",
        "preferences": {},
        "users": None,
    }
    return yaml_codec.encode(document, sort_keys=False).decode()
