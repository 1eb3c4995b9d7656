"""Publishes the ConfigMap kube-root-ca.crt in every active namespace."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Controller, Result, Watch
from cluster.controllers.namespaces import is_active, is_ending
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.machinery.token_volume import ROOT_CA

DESCRIBED = "kubernetes.io/description"
DESCRIPTION = (
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal "
    "endpoints such as the internal service IP or kubernetes.default.svc. No other usage is "
    "guaranteed across distributions of Kubernetes clusters."
)


class RootCaPublisher(Controller):
    """Publishes the PEM bundle in `config["root_ca"]`."""

    name = "root-ca-certificate-publisher"
    account = "root-ca-cert-publisher"

    def watches(self) -> Sequence[Watch]:
        return [Watch("namespaces"), Watch("configmaps", _namespace_of_bundle)]

    async def reconcile(self, key: str) -> Result | None:
        if not is_active(self.informers.of("namespaces").get(key)):
            return None
        data = {"ca.crt": self.context.config["root_ca"]}
        current = self.informers.of("configmaps").get(f"{key}/{ROOT_CA}")
        if current is None:
            await self._create(key, data)
            return None
        changed = copy.deepcopy(current) | {"data": data}
        changed["metadata"].setdefault("annotations", {}).setdefault(DESCRIBED, DESCRIPTION)
        if changed != current:
            await self.client.update("configmaps", changed)
        return None

    async def _create(self, namespace: str, data: dict[str, str]) -> None:
        annotations = {DESCRIBED: DESCRIPTION}
        metadata = {"name": ROOT_CA, "namespace": namespace, "annotations": annotations}
        bundle = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
        try:
            await self.client.create("configmaps", bundle)
        except ApiError as error:
            if not is_ending(error):
                raise


def _namespace_of_bundle(obj: Object) -> Iterable[str]:
    return [meta.namespace(obj)] if obj["metadata"]["name"] == ROOT_CA else []
