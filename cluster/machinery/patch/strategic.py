"""Strategic merge patch, which merges the items of certain lists by a key field.

The supported directives are `$patch: replace|delete|merge`, `$retainKeys`, `$setElementOrder/LIST`
and `$deleteFromPrimitiveList/LIST`. Merge keys and strategies come from the schema tables.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from cluster.machinery import schema
from cluster.machinery.errors import PatchError
from cluster.machinery.patch import copied

DIRECTIVE = "$patch"
RETAIN_KEYS = "$retainKeys"
DELETE_FROM = "$deleteFromPrimitiveList/"
SET_ORDER = "$setElementOrder/"

_NO_FIELD = schema.Field("")

Key = Callable[[Any], Any]


def apply(doc: dict[str, Any], patch: dict[str, Any], type_name: str) -> dict[str, Any]:
    """Return the document with the patch merged in. Raises PatchError."""
    if not isinstance(patch, dict):
        raise PatchError("a strategic merge patch must be an object")
    return _merge_map(copied(doc), copied(patch), type_name)


def _field(type_name: str, name: str) -> schema.Field:
    """Return a field's merge settings. Unknown types and fields get the defaults."""
    if type_name.startswith("{}"):
        return schema.Field(type_name[2:])
    definition = schema.find(type_name)
    return definition.fields.get(name, _NO_FIELD) if definition else _NO_FIELD


def _merge_map(original: dict[str, Any], patch: dict[str, Any], type_name: str) -> dict[str, Any]:
    directive = patch.pop(DIRECTIVE, None)
    if directive == "replace":
        return patch
    if directive == "delete":
        return {}
    if directive not in (None, "merge"):
        raise PatchError(f"unknown patch type found: {directive}")
    _retain_keys(original, patch)
    shortened = _delete_from_primitive_lists(original, patch)
    orders = _take_prefixed(patch, SET_ORDER)
    for name, value in patch.items():
        field, order = _field(type_name, name), orders.pop(name, None)
        _merge_entry(original, name, value, field, order, name in shortened)
    for name, order in orders.items():
        _reorder(original, name, order, _field(type_name, name))
    return original


def _take_prefixed(patch: dict[str, Any], prefix: str) -> dict[str, list[Any]]:
    """Remove the directives with this prefix from the patch, and return them by field name."""
    found = {}
    for key in [key for key in patch if key.startswith(prefix)]:
        value = patch.pop(key)
        if not isinstance(value, list):
            raise PatchError(f"{key} must be a list")
        found[key.removeprefix(prefix)] = value
    return found


def _retain_keys(original: dict[str, Any], patch: dict[str, Any]) -> None:
    keep = patch.pop(RETAIN_KEYS, None)
    if keep is None:
        return
    if not isinstance(keep, list):
        raise PatchError(f"{RETAIN_KEYS} must be a list")
    added = {name for name, value in patch.items() if value is not None and name[:1] != "$"}
    if not added <= set(map(_scalar, keep)):
        raise PatchError(f"all keys must be in {RETAIN_KEYS}: {sorted(added - set(keep))}")
    for name in [name for name in original if name not in keep]:
        del original[name]


def _delete_from_primitive_lists(original: dict[str, Any], patch: dict[str, Any]) -> set[str]:
    """Apply the `$deleteFromPrimitiveList` directives, and return the affected field names."""
    deletions = _take_prefixed(patch, DELETE_FROM)
    for name, gone in deletions.items():
        if isinstance(original.get(name), list):
            original[name] = [item for item in original[name] if item not in gone]
    return deletions.keys() & original.keys()


def _merge_entry(
    original: dict[str, Any],
    name: str,
    value: Any,
    field: schema.Field,
    order: list[Any] | None,
    is_emptied: bool,
) -> None:
    if value is None:
        original.pop(name, None)
    elif original.get(name, []) == [] and not order and not is_emptied:  # Upstream stores no [].
        original[name] = _without_directives(value)
    elif isinstance(value, list) and "merge" in field.patch_strategy.split(","):
        current = original.get(name)
        original[name] = _merge_list(
            current if isinstance(current, list) else [], value, field, order
        )
    elif type(original.get(name)) is not type(value):
        original[name] = _without_directives(value)
    elif isinstance(value, dict):
        is_replaced = "replace" in field.patch_strategy.split(",")
        original[name] = value if is_replaced else _merge_map(original[name], value, field.type)
    else:
        original[name] = _without_directives(value, keep_nulls=True)


def _without_directives(value: Any, *, keep_nulls: bool = False) -> Any:
    """Return a value without directives and deleted elements.

    Upstream keeps the nulls in a value that replaces another value or joins an existing list.
    """
    if isinstance(value, list):
        kept = [v for v in value if not (isinstance(v, dict) and v.get(DIRECTIVE) == "delete")]
        cleaned = [_without_directives(item, keep_nulls=keep_nulls) for item in kept]
        return [v for v, k in zip(cleaned, kept, strict=True) if v or not _only_directive(k)]
    if not isinstance(value, dict):
        return value
    if value.get(DIRECTIVE) == "delete":
        return {}
    return {
        key: _without_directives(item, keep_nulls=keep_nulls)
        for key, item in value.items()
        if (keep_nulls or item is not None)
        and key not in (DIRECTIVE, RETAIN_KEYS)
        and not key.startswith((SET_ORDER, DELETE_FROM))
    }


def _only_directive(value: Any) -> bool:
    return isinstance(value, dict) and set(value) == {DIRECTIVE}


def _merge_list(
    original: list[Any], patch: list[Any], field: schema.Field, order: list[Any] | None
) -> list[Any]:
    if not field.patch_merge_key:
        return _merge_primitives(original, patch, order)
    return _merge_keyed(original, patch, field, order)


def _merge_primitives(original: list[Any], patch: list[Any], order: list[Any] | None) -> list[Any]:
    merged = list(dict.fromkeys(map(_scalar, [*original, *patch])))
    return interleave(merged, original, patch if order is None else order, _scalar)


def _scalar(value: Any) -> Any:
    """Return a value that identifies a list item. Raises PatchError for a list or a map."""
    if isinstance(value, list | dict):
        raise PatchError(f"expected a string or a number to identify a list item, found {value}")
    return value


def _key_of(field: schema.Field) -> Callable[[Any], Any]:
    name = field.patch_merge_key

    def key(item: Any) -> Any:
        if not isinstance(item, dict) or name not in item:
            raise PatchError(f"map: {item} does not contain declared merge key: {name}")
        return _scalar(item[name])

    return key if name else _scalar


def _merge_keyed(
    original: list[Any], patch: list[Any], field: schema.Field, order: list[Any] | None
) -> list[Any]:
    """Merge a list of maps by its merge key."""
    plain, gone, replace = _split_directives(patch, field)
    key = _key_of(field)
    if replace:
        items = [_without_directives(item, keep_nulls=True) for item in plain]
        return interleave(items, items, order or (), lambda item: _key(item, field))
    if order is not None:
        _check_order([key(item) for item in plain], order, field)
    merged = [
        item for item in original if not (isinstance(item, dict) and _key(item, field) in gone)
    ]
    for item in plain:
        _merge_item(merged, item, field)
    wanted = plain if order is None else order
    return interleave(merged, original, wanted, key)


def _key(item: Any, field: schema.Field) -> Any:
    return _scalar(item.get(field.patch_merge_key)) if isinstance(item, dict) else None


def _split_directives(
    patch: list[Any], field: schema.Field
) -> tuple[list[dict[str, Any]], list[Any], bool]:
    """Separate the directives in a patch list from its ordinary items.

    Returns the ordinary items, the merge keys of the items to delete, and whether the whole list is
    replaced.
    """
    plain: list[dict[str, Any]] = []
    gone: list[Any] = []
    replace = False
    key = _key_of(field)
    for item in patch:
        directive = item.get(DIRECTIVE) if isinstance(item, dict) else None
        if directive == "delete":
            gone.append(key(item))
        elif directive == "replace":
            replace = True
            if not _only_directive(item):
                plain.append({k: v for k, v in item.items() if k != DIRECTIVE})
        elif directive == "merge":
            raise PatchError("merging lists cannot yet be specified in the patch")
        elif directive is not None:
            raise PatchError(f"unknown patch type found: {directive}")
        else:
            key(item)
            plain.append(item)
    return plain, gone, replace


def _merge_item(merged: list[Any], item: dict[str, Any], field: schema.Field) -> None:
    wanted = _key(item, field)
    for at, candidate in enumerate(merged):
        if isinstance(candidate, dict) and _key(candidate, field) == wanted:
            merged[at] = _merge_map(candidate, item, field.element)
            return
    merged.append(_without_directives(item, keep_nulls=True))


def _check_order(keys: Sequence[Any], order: list[Any], field: schema.Field) -> None:
    wanted = [_key_of(field)(item) for item in order]
    if not matches_order(keys, wanted):
        raise PatchError(
            f"the order in patch list: {list(keys)} doesn't match {SET_ORDER} list: {wanted}"
        )


def _reorder(original: dict[str, Any], name: str, order: list[Any], field: schema.Field) -> None:
    """Apply `$setElementOrder` to a list whose content does not change."""
    current = original.get(name)
    if isinstance(current, list):
        original[name] = interleave(current, current, order, _key_of(field))


def interleave(
    merged: Sequence[Any], server: Sequence[Any], wanted: Sequence[Any], key: Key
) -> list[Any]:
    """Order a merged list: the patch orders its own items, and the live list orders the rest.

    `wanted` is the patch's order. An item that only the server has goes before the first patch item
    that followed it on the server, but after the items placed so far (upstream's mergeSortedSlice).
    """
    rank = {key(item): at for at, item in reversed(list(enumerate(wanted)))}
    live = {key(item): at for at, item in reversed(list(enumerate(server)))}
    right = sorted((i for i in merged if key(i) in rank), key=lambda i: rank[key(i)])
    left = sorted(
        (i for i in merged if key(i) not in rank), key=lambda i: live.get(key(i), len(live))
    )
    at = 0
    for item in left:
        while at < len(right) and not _before(live, key(item), key(right[at])):
            at += 1
        right.insert(at, item)
        at += 1
    return right


def _before(live: dict[Any, int], one: Any, other: Any) -> bool:
    """Return whether both items are in the live list and `one` precedes `other`."""
    return one in live and other in live and live[one] < live[other]


def matches_order(keys: Sequence[Any], order: Sequence[Any]) -> bool:
    """Whether `keys` is a subsequence of `order`."""
    rest = iter(order)
    return all(any(key == wanted for wanted in rest) for key in keys)
