"""Creates an application from its manifests for each trial, and deletes it afterwards.

Whole namespaces are created and deleted, so that no claim or generated object keeps any state.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

from cluster.handle.cluster import Cluster
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

LABEL = "chaos.raykube.dev/explored"
"""Marks the objects that an exploration created. Only those are ever deleted."""
TIMEOUT_S = 300.0
_WORKLOADS = ("StatefulSet", "Deployment", "DaemonSet", "Pod")


class Application:
    """The application under test.

    Methods raise ValueError for unsuitable manifests, and the errors of `Cluster`.
    """

    def __init__(self, cluster: Cluster, manifests: Sequence[Object], namespace: str) -> None:
        self._cluster, self._namespace = cluster, namespace
        declared = {meta.name(obj): obj for obj in manifests if obj["kind"] == "Namespace"}
        self._objects = [obj for obj in manifests if obj["kind"] != "Namespace"]
        names = namespaces_of(manifests, namespace)
        if not namespace and len(names) == 1:
            self._namespace = min(names)
        if not names:
            raise ValueError("the manifests name no namespace; pass a new one with --namespace")
        bare = {"apiVersion": "v1", "kind": "Namespace"}
        self._namespaces = [
            declared.get(n, bare | {"metadata": {"name": n}}) for n in sorted(names)
        ]

    @property
    def namespaces(self) -> list[str]:
        return [*map(meta.name, self._namespaces)]

    def _existing(self) -> Iterator[Object]:
        for obj in (*self._objects[::-1], *self._namespaces):
            try:
                yield self._cluster.get(
                    _kind(obj), meta.name(obj), meta.namespace(obj) or self._namespace
                )
            except LookupError:  # The manifests may define this kind.
                continue
            except ApiError as error:
                if error.code != 404:
                    raise

    def create(self) -> None:
        """Create the application from scratch, and wait until its workloads are ready."""
        if foreign := [obj for obj in self._existing() if not _is_ours(obj)]:
            raise ValueError(
                f"{foreign[-1]['kind']} {meta.key(foreign[-1])} exists already, but each trial "
                "must create it; delete it yourself, or use another name"
            )
        self.delete()
        created = []
        for obj in (*self._namespaces, *self._objects):
            labels = (obj["metadata"].get("labels") or {}) | {LABEL: "true"}
            marked = obj | {"metadata": obj["metadata"] | {"labels": labels}}
            created += self._cluster.apply(marked, self._namespace)
            if obj["kind"] == "Namespace":
                self._cluster.wait("serviceaccount", "default", namespace=meta.name(obj))
            elif meta.namespace(created[-1]) not in ("", *self.namespaces):
                raise ValueError(
                    f"{obj['kind']} {meta.name(obj)} has no namespace; pass --namespace"
                )
        self._await_start(created)

    def _await_start(self, created: Sequence[Object]) -> None:
        for obj in created:
            if _kind(obj) in readiness.TESTS and obj["kind"] != "PersistentVolumeClaim":
                self._cluster.wait_ready(_kind(obj), meta.name(obj), meta.namespace(obj), TIMEOUT_S)

    def delete(self) -> None:
        own = [*filter(_is_ours, self._existing())]
        for obj in own:
            self._delete(obj)
        for namespace in (obj for obj in own if obj["kind"] == "Namespace"):
            for pod in self._cluster.list("pods", meta.name(namespace)):
                self._delete(pod, grace_period_s=1)
        for obj in own:
            self._cluster.wait_gone(_kind(obj), meta.name(obj), meta.namespace(obj), TIMEOUT_S)

    def _delete(self, obj: Object, grace_period_s: int | None = None) -> None:
        with contextlib.suppress(ApiError):  # `delete` verifies that the object is gone.
            self._cluster.delete(_kind(obj), meta.name(obj), meta.namespace(obj), grace_period_s)

    def workloads(self) -> list[Object]:
        """Return the objects that run the application's pods, including those of operators."""
        return [
            obj
            for namespace in self._namespaces
            for kind in _WORKLOADS
            for obj in self._cluster.list(kind, meta.name(namespace))
            if kind != "Pod"
            or (meta.controller_of(obj) or {}).get("apiVersion") not in ("apps/v1", "batch/v1")
        ]

    def objects(self, kind: str) -> list[Object]:
        """Return the current objects of one kind in the application's namespaces."""
        return [obj for name in self.namespaces for obj in self._cluster.list(kind, name)]

    def lasting_volumes(self) -> Iterator[str]:
        """Name the volumes whose data may survive from one trial to the next."""
        yield from (meta.name(obj) for obj in self._objects if obj["kind"] == "PersistentVolume")
        for obj in self.workloads():
            spec = obj["spec"].get("template", obj)["spec"]
            containers = [*spec["containers"], *spec.get("initContainers", ())]
            mounts = (mount for each in containers for mount in each.get("volumeMounts", ()))
            written = {mount["name"] for mount in mounts if not mount.get("readOnly")}
            for volume in spec.get("volumes", ()):
                if volume["name"] in written and volume.keys() & {"hostPath", "nfs"}:
                    yield volume["name"]


def namespaces_of(manifests: Sequence[Object], namespace: str) -> set[str]:
    """Return the namespaces of an application whose default namespace is `namespace`."""
    names = {
        meta.name(obj) if obj["kind"] == "Namespace" else meta.namespace(obj) for obj in manifests
    }
    return {*names, namespace} - {""}


def _kind(obj: Object) -> str:
    return f"{obj['kind']}.{meta.group_version(obj['apiVersion'])[0]}".rstrip(".")


def _is_ours(obj: Object) -> bool:
    return LABEL in (obj["metadata"].get("labels") or {})
