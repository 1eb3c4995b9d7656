"""A snapshot of all objects that determine what Gateways serve."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from cluster.ingress.references import Objects, ReferenceTargets
from cluster.machinery.isolation import age
from cluster.machinery.meta import Object

GROUP = "gateway.networking.k8s.io"
CONTROLLER = "raykube.dev/gateway"
"""The controllerName of the GatewayClasses that raykube serves."""


@dataclass(frozen=True)
class Snapshot:
    classes: Sequence[Object]
    gateways: Sequence[Object]
    routes: Sequence[Object]
    grants: Sequence[Object]
    namespaces: Objects
    known: ReferenceTargets

    @property
    def own_gateways(self) -> list[Object]:
        """The Gateways whose GatewayClass raykube controls, oldest first."""
        ours = {each["metadata"]["name"] for each in self.classes if is_ours(each)}
        found = [each for each in self.gateways if each["spec"].get("gatewayClassName") in ours]
        return sorted(found, key=age)

    def grants_from(self, kind: str, namespace: str, other: ReferencedObject) -> bool:
        """Whether a Gateway or HTTPRoute in `namespace` may refer to the object `other`."""
        if namespace == other.namespace:
            return True
        source = {"group": GROUP, "kind": kind, "namespace": namespace}
        return any(
            source in grant["spec"]["from"] and _has(grant["spec"]["to"], other)
            for grant in self.grants
            if grant["metadata"]["namespace"] == other.namespace
        )


@dataclass(frozen=True)
class ReferencedObject:
    """A referenced Service or Secret."""

    kind: str
    namespace: str
    name: str

    @classmethod
    def of(cls, reference: Object, kind: str, namespace: str) -> ReferencedObject | None:
        """Parse an object reference, or return None if it does not refer to the given `kind`.

        A reference without a kind is assumed to have that kind.
        """
        if reference.get("group") or reference.get("kind", kind) != kind:
            return None
        return cls(kind, reference.get("namespace") or namespace, reference["name"])

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}"


def is_ours(gateway_class: Object) -> bool:
    return bool(gateway_class["spec"].get("controllerName") == CONTROLLER)


def _has(targets: Iterable[Object], other: ReferencedObject) -> bool:
    return any(
        not each.get("group")
        and each["kind"] == other.kind
        and each.get("name") in (None, "", other.name)
        for each in targets
    )
