"""Semantic equality of objects. As in Kubernetes, notation and key order are ignored.

An older release may have stored an object exactly as the client sent it, or without fields that now
have a default. Reading such an object and writing it back must not count as a change.
"""

from __future__ import annotations

from cluster.machinery import amounts, defaulting, omitempty, quantity, schema
from cluster.machinery.defaulting import pods
from cluster.machinery.meta import Object
from cluster.machinery.patch import copied

_TEMPLATE = "k8s.io.api.core.v1.PodTemplateSpec"
_APART = {"kind", "apiVersion", "metadata", "status"}


def settle(obj: Object, normal: Object | None = None) -> None:
    """Normalize a previously stored object in place, as it would be stored today."""
    type_name = schema.type_for(obj["apiVersion"], obj["kind"])
    if type_name is not None:
        omitempty.drop(obj, type_name, normal=normal)
        defaulting.apply(obj)
        amounts.rewrite(obj, type_name)


def align(old: Object, new: Object) -> None:
    """Normalize `old` in place, so that any remaining difference from `new` is a real change.

    Equal quantities are rewritten in the notation of `new`. An empty list, such as a Role's
    `rules`, is added to or removed from `new` to match `old`.
    """
    if all(old.get(name) == new.get(name) for name in (old.keys() | new.keys()) - _APART):
        return
    type_name = schema.type_for(old["apiVersion"], old["kind"])
    if type_name is not None:
        settle(old, new)
        amounts.respell(old, new, type_name)
        _align_empty_lists(old, new, type_name)


def _align_empty_lists(old: Object, new: Object, type_name: str) -> None:
    definition = schema.find(type_name)
    if definition is None:
        return
    for name in definition.nullable:
        if old.get(name) == [] and name not in new:
            new[name] = []
        elif name not in old and new.get(name) == []:
            del new[name]
    for name, after in new.items():
        if isinstance(after, dict) and name != "metadata":
            before, field = old.get(name), definition.fields.get(name)
            if field and after != before and isinstance(before, dict):
                _align_empty_lists(before, after, field.type)


def normal_template(template: Object) -> Object:
    """Return a normalized copy of a pod template. Equivalent templates give equal copies."""
    normal: Object = copied(template)
    omitempty.drop(normal, _TEMPLATE)
    pods.apply_template(normal)
    amounts.rewrite(normal, _TEMPLATE, quantity.parse)
    return normal
