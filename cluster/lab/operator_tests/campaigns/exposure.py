"""Finds passwords from Secrets in places that more users can read. This module does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence

from cluster.lab.operator_tests import children, comparison, snapshots
from cluster.lab.operator_tests.definition_file import IgnoreRule
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.machinery import meta

EXPOSED = "exposed secret"
_KEY = re.compile(r"(pass(word|wd|phrase)?|token|secret|(api|secret|access).?key)$", re.IGNORECASE)
_DISTINCT = re.compile(r"(?=.*\d)\S{8,}")
"""A shorter value, or a plain word, could appear elsewhere by chance."""


def exposed(ignore: Sequence[IgnoreRule], found: Snapshot) -> Iterator[Symptom]:
    public = [found.example.get("spec"), *map(meta.name, found.manifests)]
    for secret in children.of_kind((*found.manifests, *found.others), "Secret"):
        for key, password in children.data(secret).items():
            if not (_KEY.search(key) and _DISTINCT.fullmatch(password)):
                continue
            if snapshots.mentions(public, password):
                continue
            for kind, place in _occurrences(ignore, found, password):
                details = [f"the value of {key} in {snapshots.place(secret)} appears in {place}"]
                yield Symptom(EXPOSED, f"a Secret's value appears in {kind}", details)


def _occurrences(
    ignore: Sequence[IgnoreRule], found: Snapshot, password: str
) -> Iterator[tuple[str, str]]:
    if password in found.log:
        yield "the operator's log", "the log"
    if snapshots.mentions(found.example.get("status"), password):
        yield "the status", "the example's status"
    for obj in found.manifests:
        place = snapshots.place(obj)
        for path, value in children.fields(obj) if obj["kind"] != "Secret" else ():
            if password in str(value) and not comparison.is_ignored(ignore, place, path):
                yield f"a {obj['kind']}", f"{path} of {place}"
