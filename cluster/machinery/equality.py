"""Semantic equality of objects, as upstream: notation and order of keys do not count.

An older version may have stored an object as its client wrote it, and without fields that have a
default today. Reading such an object and writing it back is no change.
"""

from __future__ import annotations

from cluster.machinery import amounts, defaulting, omitempty, quantity, schema
from cluster.machinery.defaulting import pods
from cluster.machinery.meta import Object
from cluster.machinery.patch import copied

_TEMPLATE = "k8s.io.api.core.v1.PodTemplateSpec"
_APART = {"kind", "apiVersion", "metadata", "status"}


def settle(obj: Object) -> None:
    """Normalize a previously stored object in place, as it would be stored today."""
    type_name = schema.type_for(obj["apiVersion"], obj["kind"])
    if type_name is not None:
        omitempty.drop(obj, type_name)
        defaulting.apply(obj)
        amounts.rewrite(obj, type_name)


def align(old: Object, new: Object) -> None:
    """Normalize `old` in place, and spell its quantities as `new` does.

    An empty list of `new`, such as a Role's `rules`, is present only if `old` has it too. Any
    remaining difference is a real change.
    """
    if all(old.get(name) == new.get(name) for name in (old.keys() | new.keys()) - _APART):
        return
    settle(old)
    type_name = schema.type_for(old["apiVersion"], old["kind"])
    if type_name is not None:
        amounts.respell(old, new, type_name)
        for name in schema.definition(type_name).nullable:
            if name in old and not old[name] and name not in new:
                new[name] = []
            elif name not in old and new.get(name) == []:
                del new[name]


def normal_template(template: Object) -> Object:
    """Return a normalized copy of a pod template. Equivalent templates give equal copies."""
    normal: Object = copied(template)
    omitempty.drop(normal, _TEMPLATE)
    pods.apply_template(normal)
    amounts.rewrite(normal, _TEMPLATE, quantity.parse)
    return normal
