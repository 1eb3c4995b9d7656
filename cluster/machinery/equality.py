"""Semantic equality of objects. As in Kubernetes, notation and key order are ignored.

An older release may have stored an object exactly as the client sent it, or without fields that now
have a default. Reading such an object and writing it back must not count as a change.
"""

from __future__ import annotations

from collections.abc import Iterable

from cluster.machinery import amounts, defaulting, omitempty, quantity, schema
from cluster.machinery.defaulting import pods
from cluster.machinery.meta import Object
from cluster.machinery.patch import copied

_TEMPLATE = "k8s.io.api.core.v1.PodTemplateSpec"
_APART = {"kind", "apiVersion", "metadata", "status"}
_ONE_NOTATION = ("string", "integer:int32", "integer:int64")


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
    `rules`, is removed from `new` if `old` lacks the list.
    """
    type_name = schema.type_for(old["apiVersion"], old["kind"])
    names = (old.keys() | new.keys()) - _APART
    if type_name is not None and not _is_aligned(old, new, type_name, names):
        settle(old, new)
        amounts.respell(old, new, type_name)
        _align_empty_lists(old, new, type_name)


def align_zeros(old: Object, new: Object) -> None:
    """Add to each object the optional zeros of the other, such as `divisor: "0"`, in place."""
    type_name = schema.type_for(old["apiVersion"], old["kind"])
    if type_name is None:
        return
    for before, after, zero in omitempty.unfilled_fields(old, new, type_name):
        if zero | before == zero | after:
            before.update(zero)
            after.update(zero)


def _is_aligned(old: Object, new: Object, type_name: str, names: Iterable[str]) -> bool:
    """Return whether the named fields are equal, apart from scalars that have really changed."""
    fields = schema.definition(type_name).fields
    for name in names:
        before, after = old.get(name), new.get(name)
        if before == after:
            continue
        if not (before and after and type(before) is type(after) and name in fields):
            return False
        if (type_ := fields[name].type) == schema.MICRO_TIME:
            if len(before) != len(after) or before[-1] != "Z":
                return False
        elif type_ not in _ONE_NOTATION and not (
            isinstance(after, dict)
            and before.keys() == after.keys()
            and schema.find(type_)
            and _is_aligned(before, after, type_, after)
        ):
            return False
    return True


def _align_empty_lists(old: Object, new: Object, type_name: str) -> None:
    definition = schema.find(type_name)
    if definition is None:
        return
    for name in definition.nullable:
        if name not in old and new.get(name) == []:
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
    for struct, _, zero in omitempty.unfilled_fields(normal, {}, _TEMPLATE):
        struct.update(zero | struct)
    pods.apply_template(normal)
    amounts.rewrite(normal, _TEMPLATE, quantity.parse)
    return normal
