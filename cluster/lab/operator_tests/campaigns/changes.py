"""Derives valid changes of single fields from a CRD and an example object.

The method comes from Acto (Gu et al., SOSP 2023). This module does no I/O.
"""

from __future__ import annotations

import difflib
import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from cluster.lab.operator_tests.campaigns import values
from cluster.lab.operator_tests.comparison import shown
from cluster.lab.operator_tests.definition_file import NOT_INPUTS
from cluster.machinery.customresources import definition
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch

UNSCHEDULABLE = "make unschedulable"
_SWITCHES = ("enabled", "enable")
_PENALTIES = {"empty": 1, "make malformed": 1, UNSCHEDULABLE: -1}
_ENTRIES_MAX = 3
"""How many entries of each list or map in the example are changed."""


@dataclass(frozen=True)
class Change:
    field: str
    action: str
    patch: Object
    """The merge patch for the example."""
    neighbour: Object
    """If the patch also adds or enables a feature, a patch that differs only in this field.

    Without it, the feature's objects would be created and deleted, but never updated.
    """

    @property
    def name(self) -> str:
        return f"{self.field}: {self.action}"


@dataclass(frozen=True)
class _Field:
    path: str
    name: str
    schema: Object
    value: Any
    """The value in the example, or None."""
    put: Callable[[Any], Object]
    """Returns the whole example with another value in this field. None removes the field."""
    distance: int
    """How far the field is from what the example uses. Closer fields are tried first."""


class Generator:
    """Generates changes of all fields, or of those below `selected` paths. Raises ValueError."""

    def __init__(self, crd: Object, example: Object, selected: Sequence[str] = ()) -> None:
        self._documents, [version] = Documents(crd), crd["spec"]["versions"]
        try:
            self._example, self._defaulted = example, self._documents.read(example)
        except ValueError as error:
            raise ValueError(f"the example does not match its CRD: {error}") from None
        root = _Field("", "", definition.schema_of(version), example, lambda obj: obj, 0)
        self._fields = [*_descendants(root)]
        self.is_selective = bool(selected)
        self._prefixes = tuple(path + mark for path in selected for mark in ".[") or ("",)
        for path in set(selected) - set(self.fields):
            closest = " or ".join(difflib.get_close_matches(path, self.fields, 2, 0))
            raise ValueError(f"the CRD has no field {path} to change; did you mean {closest}?")

    @property
    def fields(self) -> list[str]:
        """The CRD's fields. An embedded Kubernetes type that the example lacks counts as one."""
        return [field.path for field in self._fields]

    def stored(self, patch: Object) -> Object | None:
        """Return the patched example with its defaults, or None if it is invalid."""
        try:
            return self._documents.read(merge_patch.apply(self._example, patch))
        except ValueError:
            return None

    def changes(self) -> Iterator[Change]:
        """Yield changes with distinct results, the most promising first."""
        seen = set()
        for field, action, candidates in self._ranked_actions():
            for value in candidates:
                patch = patch_between(self._example, field.put(value))
                if (stored := self.stored(patch)) in (None, self._defaulted):
                    continue
                if (result := json.dumps(stored, sort_keys=True)) not in seen:
                    seen.add(result)
                    is_shown = action == "set" and not isinstance(value, dict | list)
                    title = f"set to {shown(value)}" if is_shown else action
                    yield Change(field.path, title, patch, self._neighbour(field, stored))
                break

    def _neighbour(self, field: _Field, changed: Object) -> Object:
        if field.name in _SWITCHES:
            return {}
        for value in (field.value, *values.alternatives(field.name, field.schema)):
            patch = patch_between(self._example, field.put(value))
            if (stored := self.stored(patch)) not in (None, changed):
                return {} if stored == self._defaulted else patch
        return {}

    def _ranked_actions(self) -> list[tuple[_Field, str, Iterable[Any]]]:
        """Sort by distance, and postpone what was already done to a field of the same name."""
        ranked, repeats = [], Counter[tuple[str, str]]()
        for field in sorted(self._fields, key=lambda field: field.distance):
            if f"{field.path}.".startswith(self._prefixes):
                for action, candidates in _actions(field):
                    rank = field.distance + min(4, repeats[field.name, action])
                    ranked.append((rank + _PENALTIES.get(action, 0), (field, action, candidates)))
                    repeats[field.name, action] += field.name not in _SWITCHES
        return [entry for _, entry in sorted(ranked, key=lambda each: each[0])]


def _actions(field: _Field) -> Iterator[tuple[str, Iterable[Any]]]:
    """Yield each way to change a field, with values of which the first valid one is used."""
    name, schema, value = field.name, field.schema, field.value
    kind, effective = (
        values.type_of(schema, value),
        schema.get("default") if value is None else value,
    )
    if value is not None:
        yield "remove", [None]
    if known := values.known_type(name, schema, value):
        yield "set", [known.value]
        if known.value.keys() == {"limits", "requests"}:
            yield from ((f"set only {key}", [{key: part}]) for key, part in known.value.items())
        yield UNSCHEDULABLE, filter(None, [known.unschedulable])
    if "enum" in schema or kind == "boolean":
        yield from (("set", [each]) for each in schema.get("enum", (True, False)))
    elif kind == "array":
        entries = value or []
        others = values.alternatives(name, schema.get("items") or {}, next(iter(entries), None))
        candidates = [*_renamed_copy(schema, entries), *others]
        yield "add an entry", ([*entries, each] for each in candidates if each not in entries)
        yield "empty", [[]] * bool(entries)
    elif kind == "object":
        yield "empty", [{}] * bool(value or (schema.get("properties") and not known))
        if isinstance(entry := schema.get("additionalProperties"), dict) and not known:
            key = "ephemeral-storage" if name in ("limits", "requests") else values.TEXT
            yield (
                "add an entry",
                ((value or {}) | {key: e} for e in values.alternatives(key, entry)),
            )
    else:
        yield "set", values.alternatives(name, schema, effective)
        if effective and kind != "string":
            yield "set", [effective - 1]
        if kind == "string" and values.has_syntax(name, effective or ""):
            yield "make malformed", [values.TEXT]
        yield "empty", [""] * bool(effective) if kind == "string" else [0]


def _renamed_copy(schema: Object, entries: list[Any]) -> Iterator[Object]:
    """Yield a copy of a list's first entry under another name, unless it is a Kubernetes type."""
    first = next(iter(entries), None)
    if isinstance(first, dict) and not values.known_type("", schema.get("items") or {}):
        names = [
            key for key in first if key.lower().endswith("name") and isinstance(first[key], str)
        ]
        for key in sorted(names, key=len)[:1]:
            yield first | {key: f"{first[key]}-b"}


def _descendants(parent: _Field) -> Iterator[_Field]:
    for field in _children(parent):
        yield field
        yield from _descendants(field)


def _children(parent: _Field) -> Iterator[_Field]:
    schema, value = parent.schema, parent.value
    is_known = values.known_type(parent.name, schema, value) is not None
    if values.type_of(schema, value) == "array":
        for index, entry in enumerate((value or [None])[:_ENTRIES_MAX]):
            yield _Field(
                f"{parent.path}[{index}]", parent.name, schema.get("items") or {}, entry,
                partial(_put_entry, parent, index), parent.distance + 2 * (entry is None),
            )  # fmt: skip
    elif values.type_of(schema, value) == "object" and (value is not None or not is_known):
        properties, present = schema.get("properties") or {}, value or {}
        keys = [key for key in present if key not in properties]
        if isinstance(entry := schema.get("additionalProperties"), dict):
            keys = keys[:_ENTRIES_MAX]
        is_resource = not parent.path or {"apiVersion", "kind", "spec"} <= set(properties)
        for name in (*properties, *keys):
            if is_resource and name in NOT_INPUTS and not (parent.path and name == "metadata"):
                continue
            child = properties.get(name) or (entry if isinstance(entry, dict) else {})
            distance = 0 if name in _SWITCHES else 1 + (name not in present) * (1 + 2 * is_known)
            yield _Field(
                f"{parent.path}.{name}".lstrip("."), name, child, present.get(name),
                partial(_put_property, parent, name), parent.distance + distance,
            )  # fmt: skip


def _put_entry(parent: _Field, index: int, value: Any) -> Object:
    entries = [*(parent.value or ())]
    entries[index : index + 1] = [] if value is None else [value]
    return parent.put(entries)


def _put_property(parent: _Field, name: str, value: Any) -> Object:
    """Set a property, and switch its feature on, so that the value can have an effect."""
    obj = dict(values.minimal(parent.schema) if parent.value is None else parent.value)
    for switch in _SWITCHES:
        schema = parent.schema.get("properties", {}).get(switch, {})
        if values.type_of(schema, obj.get(switch)) == "boolean":
            obj[switch] = True
    obj[name] = value
    return parent.put({key: child for key, child in obj.items() if child is not None})


def patch_between(old: Object, new: Object) -> Object:
    """Return the merge patch that turns one object into another."""
    patch: Object = {key: None for key in old if key not in new}
    for key, value in new.items():
        if value != old.get(key):
            are_objects = isinstance(value, dict) and isinstance(old.get(key), dict)
            patch[key] = patch_between(old[key], value) if are_objects else value
    return patch
