"""Selects the objects of a list or watch by namespace, name, labels and fields."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from cluster.machinery.selectors import FieldSelector, LabelSelector, Requirement
from cluster.storage.entry import Change, Entry, EventType, Fields

INLINE_LABELS_MAX = 32


class Attribute(NamedTuple):
    """A label or a field that selectors can name."""

    name: str
    is_label: bool

    def value_of(self, entry: Entry) -> str | None:
        return entry.labels.get(self.name) if self.is_label else entry.fields.get(self.name, "")


class _Constraint:
    """All requirements on the value of one label or field, merged."""

    __slots__ = ("_bounds", "_excluded", "allowed")

    def __init__(self) -> None:
        self.allowed: set[str] | None = None
        self._excluded: set[str] | None = None
        self._bounds: tuple[Requirement, ...] = ()

    def add(self, requirement: Requirement) -> None:
        operator, values = requirement.operator, requirement.values
        if operator in ("in", "!"):  # "!" has no values, so it allows none.
            self.allowed = set(values) if self.allowed is None else self.allowed & set(values)
        elif operator == "notin":
            self._excluded = self._excluded or set()
            self._excluded.update(values)
        elif operator in ("gt", "lt"):
            same = [b for b in self._bounds if b.operator == operator]
            strictest = max if operator == "gt" else min
            bound = strictest([requirement, *same], key=lambda each: int(each.values[0]))
            self._bounds = (bound, *(b for b in self._bounds if b.operator != operator))

    def accepts(self, value: str) -> bool:
        if self.allowed is not None and value not in self.allowed:
            return False
        if self._excluded and value in self._excluded:
            return False
        return not self._bounds or all(each.matches({each.key: value}) for each in self._bounds)


def _merged(requirements: Iterable[Requirement]) -> dict[str, _Constraint]:
    constraints: defaultdict[str, _Constraint] = defaultdict(_Constraint)
    for requirement in requirements:
        constraints[requirement.key].add(requirement)
    return constraints


@dataclass(frozen=True)
class Selection:
    """A filter on objects by key prefix, label selector and field selector.

    A selector that is None matches everything. Requirements are merged by key, so the cost of a
    match is bounded by the size of the object.
    """

    prefix: str
    labels: LabelSelector | None = None
    fields: FieldSelector | None = None
    selective: bool = field(init=False)
    _required: frozenset[str] = field(init=False, compare=False, repr=False)
    _by_label: dict[str, _Constraint] = field(init=False, compare=False, repr=False)
    _by_field: dict[str, _Constraint] = field(init=False, compare=False, repr=False)
    _last: list[tuple[Fields | None, bool]] = field(init=False, compare=False, repr=False)
    """The labels that were matched last, with the result. Similar entries share their labels."""

    def __post_init__(self) -> None:
        labels = () if self.labels is None else self.labels.requirements
        fields = () if self.fields is None else self.fields.requirements
        required = frozenset(r.key for r in labels if r.operator not in ("notin", "!"))
        on_fields = (Requirement(r.path, "in" if r.equal else "notin", (r.value,)) for r in fields)
        object.__setattr__(self, "selective", self.labels is not None or self.fields is not None)
        object.__setattr__(self, "_required", required)
        object.__setattr__(self, "_by_label", _merged(labels))
        object.__setattr__(self, "_by_field", _merged(on_fields))
        object.__setattr__(self, "_last", [(None, False)])

    @property
    def is_costly(self) -> bool:
        """Whether the selector is too expensive to evaluate on the event loop."""
        return len(self._by_label) > INLINE_LABELS_MAX

    def allowed_values(self) -> Iterator[tuple[Attribute, set[str]]]:
        """Yield the attributes for which every match has one of a known set of values."""
        for key, constraint in self._by_label.items():
            if constraint.allowed is not None and key in self._required:
                yield Attribute(key, is_label=True), constraint.allowed
        for path, constraint in self._by_field.items():
            if constraint.allowed is not None:
                yield Attribute(path, is_label=False), constraint.allowed

    def matches(self, entry: Entry) -> bool:
        for path, constraint in self._by_field.items():
            if not constraint.accepts(entry.fields.get(path, "")):
                return False
        if self.labels is None:
            return True
        labels, result = self._last[0]
        if labels is not entry.labels:
            result = not self.labels.nothing and self._accepts(entry.labels)
            self._last[0] = entry.labels, result
        return result

    def matches_name(self, entry: Entry) -> bool:
        """Match only the name and the namespace, which are the same in all API versions."""
        paths = self._by_field.keys() & {"metadata.name", "metadata.namespace"}
        return all(self._by_field[path].accepts(entry.fields[path]) for path in paths)

    def _accepts(self, labels: Fields) -> bool:
        keys = labels.keys()
        if not keys >= self._required:
            return False
        return all(self._by_label[key].accepts(labels[key]) for key in keys & self._by_label.keys())

    def chosen(self, changes: Iterable[Change]) -> list[tuple[EventType, Change]]:
        """Return the changes that affect the selection, each with its event type."""
        found = ((self.classify(change), change) for change in changes)
        return [(type_, change) for type_, change in found if type_ is not None]

    def classify(self, change: Change) -> EventType | None:
        """Return the watch event type for a change, or None if the selection is not affected.

        An object that starts to match is ADDED, and an object that stops matching is DELETED.
        """
        if not change.key.startswith(self.prefix):
            return None
        after = change.entry is not None and self.matches(change.entry)
        before = change.previous is not None and self.matches(change.previous)
        if after:
            return "MODIFIED" if before else "ADDED"
        return "DELETED" if before else None
