"""CustomResourceDefinition. Its status records every version that has been stored."""

from __future__ import annotations

from collections.abc import Iterable

from cluster.machinery import keys, meta
from cluster.machinery.builtin.kind import BuiltIn
from cluster.machinery.customresources import definition, validation
from cluster.machinery.meta import Object
from cluster.machinery.status import Cause
from cluster.machinery.strategy import Strategy
from cluster.machinery.validators.field import ErrorList

NAME_CLAIMS = keys.CLAIMS + "definitions/"
NAME_SPACES = {
    "plural": "resources",
    "singular": "resources",
    "shortNames": "resources",
    "kind": "kinds",
    "listKind": "kinds",
}
"""Within a group, resource names must be unique, and so must kind names."""


def apply_defaults(crd: Object) -> None:
    """Set the defaults in place."""
    spec = crd.get("spec") or {}
    names = spec.get("names") or {}
    kind = names.get("kind")
    if kind:
        names.setdefault("singular", kind.lower())
        names.setdefault("listKind", f"{kind}List")
    conversion = spec.setdefault("conversion", {"strategy": "None"})
    service = ((conversion.get("webhook") or {}).get("clientConfig") or {}).get("service")
    if service is not None:
        service.setdefault("port", 443)


class DefinitionStrategy(Strategy):
    has_status = True
    counts_generation = True
    unconditional = False
    unowned_by_status = frozenset({"spec"})

    def prepare_create(self, obj: Object) -> None:
        super().prepare_create(obj)
        obj["status"] = {"conditions": [], "acceptedNames": {"plural": "", "kind": ""}}
        obj["status"]["storedVersions"] = _storage_versions(obj)[:1]

    def prepare_update(self, new: Object, old: Object) -> None:
        super().prepare_update(new, old)
        status = new.setdefault("status", {})
        stored = status.get("storedVersions") or []
        added = [v for v in _storage_versions(new) if v not in stored]
        status["storedVersions"] = [*stored, *added]

    def validate_create(self, obj: Object) -> list[Cause]:
        errors = ErrorList(super().validate_create(obj))
        validation.validate(obj, errors)
        return errors

    def validate_update(self, new: Object, old: Object, subresource: str = "") -> list[Cause]:
        """Validate an update. An unchanged schema is not validated again."""
        errors = ErrorList(super().validate_update(new, old))
        validation.validate_update(new, old, errors)
        if new.get("spec") != old.get("spec"):
            errors.made_worse(validation.validate, new, old)
            was_working = definition.is_established(old) and definition.has_usable_ca(old)
            if was_working and not definition.has_usable_ca(new):
                text = "unable to load root certificates: unable to parse bytes as PEM block"
                bundle = new["spec"]["conversion"]["webhook"]["clientConfig"]["caBundle"]
                errors.invalid("spec.conversion.webhookClientConfig.caBundle", bundle, text)
        elif new.get("status") != old.get("status"):
            validation.validate_stored(new, errors)
        return errors

    def claims(self, obj: Object) -> dict[str, str]:
        """Claim the accepted names, so that two API servers cannot give one name to two CRDs."""
        accepted = (obj.get("status") or {}).get("acceptedNames") or {}
        group = obj["spec"]["group"]
        found = {}
        for field, space in NAME_SPACES.items():
            value = accepted.get(field) or ()
            for name in filter(None, value if isinstance(value, list) else [value]):
                found[f"{NAME_CLAIMS}{group}/{space}/{name}"] = f"status.acceptedNames.{field}"
        return found

    def mark_terminating(self, obj: Object) -> None:
        """Mark a CRD as terminating, which blocks new custom resources, and add its finalizer.

        The server then deletes the existing custom resources and removes the finalizer.
        """
        finalizers = obj["metadata"].setdefault("finalizers", [])
        if definition.FINALIZER not in finalizers:
            finalizers.append(definition.FINALIZER)
        if meta.condition(obj, definition.TERMINATING) is not None:
            return
        status = obj.setdefault("status", {})
        status["conditions"] = status.get("conditions") or []  # kube-apiserver stores null.
        status["conditions"].append(
            {
                "type": definition.TERMINATING,
                "status": "True",
                "lastTransitionTime": obj["metadata"]["deletionTimestamp"],
                "reason": "InstanceDeletionPending",
                "message": "CustomResourceDefinition marked for deletion; CustomResource deletion "
                "will begin soon",
            }
        )

    def holders(self, obj: Object) -> Iterable[str]:
        """Return the CRD's finalizers.

        Before deletion begins, the result is the cleanup finalizer that the deletion will add.
        """
        if not obj["metadata"].get("deletionTimestamp"):
            return [definition.FINALIZER]
        return super().holders(obj)


def _storage_versions(obj: Object) -> list[str]:
    versions = (obj.get("spec") or {}).get("versions") or ()
    return [v["name"] for v in versions if v.get("storage")]


KINDS = {
    "apiextensions.k8s.io/v1/customresourcedefinitions": BuiltIn(
        strategy=DefinitionStrategy(), apply_defaults=apply_defaults
    ),
}
