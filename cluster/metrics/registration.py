"""Registers the metrics server, and publishes the control plane's scrape targets."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence

from actors.seams import Seams
from cluster.client import Client, ClientError
from cluster.machinery import resources
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.metrics import NAME, NAMESPACE, kinds

log = logging.getLogger(__name__)


RETRY_S, AGAIN_S = 0.3, 60.0
LABELS = {"k8s-app": NAME}
STARTED = "raykube.io/started-at"


def objects(host: str, port: int, started: str) -> list[tuple[str, Object]]:
    """Return the (resource, object) pairs that register the metrics server.

    `started` is the server's start time. It changes the endpoints on each restart, which makes API
    servers recheck the server's availability immediately. The APIService is the same as that of the
    upstream metrics-server, so applying the upstream manifest causes no conflict.
    """
    api_service = {
        "service": {"name": NAME, "namespace": NAMESPACE, "port": 443},
        "group": kinds.GROUP,
        "version": kinds.VERSION,
        "insecureSkipTLSVerify": True,
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    }
    ports = [{"name": "https", "port": 443, "protocol": "TCP", "targetPort": port}]
    labels = {**LABELS, "kubernetes.io/service-name": NAME}
    labels["endpointslice.kubernetes.io/managed-by"] = NAME
    name = f"{kinds.VERSION}.{kinds.GROUP}"
    slice_ = _object(SLICES, NAME, labels, {
        "addressType": "IPv4",
        "endpoints": [{"addresses": [host], "conditions": {"ready": True}}],
        "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
    })  # fmt: skip
    slice_["metadata"]["annotations"] = {STARTED: started}
    return [
        ("v1/services", _object("v1/services", NAME, LABELS, {"spec": {"ports": ports}})),
        (SLICES, slice_),
        (API_SERVICES, _object(API_SERVICES, name, LABELS, {"spec": api_service})),
    ]  # fmt: skip


def scrape_services(targets: Mapping[str, Sequence[str]]) -> Iterator[tuple[str, Object]]:
    """Yield a headless Service and Endpoints for each component, as kube-prometheus selects them.

    Endpoints are mirrored to EndpointSlices, so both of Prometheus' discovery roles find them.
    """
    for component, addresses in targets.items():
        name, labels = f"raykube-{component}", {"app.kubernetes.io/name": f"kube-{component}"}
        port = {"name": "https-metrics", "port": 443, "protocol": "TCP"}
        subsets = [
            {"addresses": [{"ip": host}], "ports": [port | {"port": int(number)}]}
            for host, _, number in (address.rpartition(":") for address in addresses)
        ]
        spec = {"clusterIP": "None", "ports": [port]}
        yield "v1/services", _object("v1/services", name, labels, {"spec": spec})
        yield "v1/endpoints", _object("v1/endpoints", name, labels, {"subsets": subsets})


SLICES = "discovery.k8s.io/v1/endpointslices"
API_SERVICES = "apiregistration.k8s.io/v1/apiservices"


def _object(resource: str, name: str, labels: dict[str, str], rest: Object) -> Object:
    found = resources.find(resource)
    metadata: Object = {"name": name, "labels": dict(labels)}
    if found.namespaced:
        metadata["namespace"] = NAMESPACE
    return {"kind": found.kind, "apiVersion": found.api_version, "metadata": metadata, **rest}


async def unregister(client: Client) -> list[str]:
    """Delete the metrics server's registration objects, and return the names of any that remain.

    Objects that another field manager has modified are kept. Unregistering matters because an
    APIService without a server breaks API discovery, which blocks namespace deletion.
    """
    kept = []
    targets = scrape_services({"scheduler": [], "controller-manager": []})
    for resource, obj in reversed([*targets, *objects("", 0, "")]):
        name, namespace = obj["metadata"]["name"], obj["metadata"].get("namespace", "")
        try:
            stored = await client.get(resources.find(resource), name, namespace)
            if _managers(stored) == {NAME}:
                uid = stored["metadata"]["uid"]
                await client.delete(resources.find(resource), name, namespace, uid=uid)
            else:
                kept.append(f"{obj['kind']} {name}")
        except ApiError as error:
            if error.code != 404:
                raise
    return kept


def _managers(obj: Object) -> set[str]:
    entries = obj["metadata"].get("managedFields") or ()
    return {entry["manager"] for entry in entries if not entry.get("subresource")}


class Registration:
    """Keeps the metrics server's Service and APIService in place.

    Deleted objects are recreated, but changes by users are preserved.
    """

    def __init__(
        self, client: Client, seams: Seams, objects: Callable[[], list[tuple[str, Object]]]
    ) -> None:
        self._client, self._seams, self._objects = client, seams, objects
        self.replaced = False
        """Whether the APIService points to another server, such as prometheus-adapter."""

    async def run(self) -> None:
        """Reconcile the objects until cancelled."""
        while True:
            kept = [await self._keep(resource, obj) for resource, obj in self._objects()]
            await self._seams.clock.sleep(AGAIN_S if all(kept) else RETRY_S)

    async def _keep(self, resource: str, obj: Object) -> bool:
        try:
            changed = await self._is_changed(resource, obj)
        except (ApiError, ClientError) as error:
            name = obj["metadata"]["name"]
            log.info("failed to register %s %s, will retry: %s", resource, name, error)
            return False
        if resource == API_SERVICES:
            self.replaced = changed
        return True

    async def _is_changed(self, resource: str, obj: Object) -> bool:
        """Server-side apply an object, and return whether that failed with a field conflict.

        A conflict means that another client has changed the object.
        """
        name, namespace = obj["metadata"]["name"], obj["metadata"].get("namespace", "")
        try:
            await self._client.patch(resources.find(resource), name, obj, namespace, kind="apply")
        except ApiError as error:
            if error.code != 409:
                raise
            return True
        return False
