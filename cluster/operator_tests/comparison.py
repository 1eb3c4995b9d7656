"""What is there at the end of a run, and how two ends differ. Pure."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from itertools import chain
from typing import Any

from cluster.machinery.meta import Object
from cluster.operator_tests.record import RANDOM, is_of_cluster
from cluster.operator_tests.written import Ignored

Fields = dict[str, Any]
State = dict[str, Fields]
"""Objects by `Kind namespace/name`, each as values by path."""
OWN_LIFE = frozenset({
    "uid", "resourceVersion", "creationTimestamp", "generation", "observedGeneration",
    "managedFields", "podIP", "podIPs", "hostIP", "hostIPs", "clusterIP", "clusterIPs", "nodePort",
    "containerID",
})  # fmt: skip
"""Fields that are others in each run, wherever they stand."""
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
_TOKEN_VOLUME = re.compile(r"(?<=kube-api-access-)[a-z0-9]{5}")
_UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
MISSING = None
WHOLE = ""
"""The path of an object as a whole."""


@dataclass(frozen=True)
class Difference:
    """`field` is "" where the object as a whole is missing, or one too many."""

    object: str
    field: str
    expected: Any
    found: Any

    @property
    def told(self) -> str:
        if self.field == WHOLE:
            return f"{self.object} {'is missing' if self.found is MISSING else 'is there'}"
        return f"{self.object}: {self.field} is {_shown(self.found)}, not {_shown(self.expected)}"


def _shown(value: Any) -> str:
    text = "missing" if value is MISSING else json.dumps(value)
    return text if len(text) <= 80 else f"{text[:77]}..."


def state(objects: Sequence[Object]) -> State:
    """Without what every run has of its own: times, uids, addresses, generated names."""
    objects = [obj for obj in objects if not _is_of_cluster(obj)]
    generated = _generated_names(objects)
    alike: defaultdict[str, list[Fields]] = defaultdict(list)
    for obj in objects:
        fields = dict(_fields(obj, generated))
        place = f"{obj['kind']} {fields.get('metadata.namespace', '')}/{fields['metadata.name']}"
        alike[place].append(fields)
    found = {}
    for place, several in alike.items():
        several.sort(key=lambda fields: json.dumps(fields, sort_keys=True, default=str))
        for number, fields in enumerate(several):
            found[f"{place} #{number + 1}" if len(several) > 1 else place] = fields
    return found


def _is_of_cluster(obj: Object) -> bool:
    metadata = obj["metadata"]
    return is_of_cluster(obj["kind"], metadata.get("namespace", ""), metadata["name"])


def _generated_names(objects: Iterable[Object]) -> Mapping[str, str]:
    """What stands for names and parts of names that the API server or controllers made up."""
    found = {}
    for obj in objects:
        prefix, name = obj["metadata"].get("generateName"), obj["metadata"]["name"]
        if prefix and name.startswith(prefix):
            found[name] = f"{prefix}*"
        if template := (obj["metadata"].get("labels") or {}).get("pod-template-hash"):
            found[template] = "*"
    return dict(sorted(found.items(), key=lambda item: -len(item[0])))  # names have hashes in them


def _fields(value: Any, generated: Mapping[str, str], path: str = "") -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict) and value:
        for key, below in _entries(value, generated):
            if key not in OWN_LIFE:
                yield from _fields(below, generated, f"{path}.{key}" if path else key)
    elif isinstance(value, list) and value:
        for number, below in enumerate(value):
            yield from _fields(below, generated, f"{path}[{number}]")
    else:
        yield path, _steady(value, generated) if isinstance(value, str) else value


def _entries(value: Object, generated: Mapping[str, str]) -> Iterator[tuple[str, Any]]:
    """Those whose key is a uid are numbered in the order of what they hold."""
    yield from ((key, below) for key, below in value.items() if not _UID.fullmatch(key))
    by_uid = [below for key, below in value.items() if _UID.fullmatch(key)]
    by_uid.sort(key=lambda below: json.dumps(dict(_fields(below, generated)), sort_keys=True))
    yield from ((f"UID{number}", below) for number, below in enumerate(by_uid, 1))


def _steady(text: str, generated: Mapping[str, str]) -> str:
    for name, shown in generated.items():
        text = text.replace(name, shown)
    return RANDOM.sub("*", _TOKEN_VOLUME.sub("*", _TIME.sub("TIME", text)))


def differences(expected: State, found: State) -> list[Difference]:
    """In the order of the objects' names."""
    told = []
    for place in sorted({*expected, *found}):
        if place not in expected or place not in found:
            there = (place in expected) or MISSING, (place in found) or MISSING
            told.append(Difference(place, WHOLE, *there))
            continue
        one, other = expected[place], found[place]
        told += [
            Difference(place, path, one.get(path, MISSING), other.get(path, MISSING))
            for path in sorted({*one, *other})
            if one.get(path, MISSING) != other.get(path, MISSING)
        ]
    return told


class Expected:
    """The end of the good run, without what differed when it was repeated, or may differ."""

    def __init__(self, runs: Sequence[State], ignore: Sequence[Ignored]) -> None:
        self._good, self._ignore = runs[0], ignore
        found = chain.from_iterable(differences(self._good, again) for again in runs[1:])
        self.unsteady = {(each.object, each.field) for each in self._kept(found)}

    def compare(self, found: State) -> list[Difference]:
        return [
            each
            for each in self._kept(differences(self._good, found))
            if (each.object, each.field) not in self.unsteady
            and (each.object, WHOLE) not in self.unsteady
        ]

    def _kept(self, found: Iterable[Difference]) -> list[Difference]:
        return [each for each in found if not any(_fits(rule, each) for rule in self._ignore)]


def _fits(rule: Ignored, found: Difference) -> bool:
    kind, _, place = found.object.partition(" ")
    name = place.rpartition("/")[2].partition(" #")[0]
    return (
        fnmatchcase(kind, rule.kind)
        and fnmatchcase(name, rule.name)
        and any(fnmatchcase(found.field, rule.field + below) for below in ("", ".*", "[[]*"))
    )
