"""Compares facts, and keeps upstream's in a file with one line of JSON for each pod."""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from fuzz.containers import facts, pods, privileges
from fuzz.containers.facts import Facts

from cluster.machinery.meta import Object

RECORDING = Path(__file__).with_name("recorded.jsonl")
_FIRST_STATES = ("status.first.init.state", "status.first.main.state")
Results = dict[int, Facts]


class Difference(NamedTuple):
    seed: int
    fact: str
    upstream: str | None
    raykube: str | None
    cause: str
    """The privilege that the mode lacks, or "" for a bug."""

    def __str__(self) -> str:
        values = f"{self.upstream!r} upstream, {self.raykube!r} in raykube"
        return f"seed {self.seed}: {self.fact} is {values}"


def results_of(session: Object) -> Results:
    return {
        int(seed): facts.of_pod(pods.generate(int(seed)), observed, session["host"])
        for seed, observed in session["pods"].items()
    }


def portable(results: Results) -> Results:
    return {seed: facts.portable(each) for seed, each in results.items()}


def compare(mode: str, upstream: Results, raykube: Results) -> list[Difference]:
    """Return the differences of all pods that ran on raykube."""
    differences = []
    for seed, ours in raykube.items():
        theirs = upstream[seed]
        case = pods.generate(seed)
        names = sorted(name for name in theirs | ours if theirs.get(name) != ours.get(name))
        if "error" in theirs | ours:  # Two failed observations are no agreement.
            names = ["error"]
        elif states := [name for name in _FIRST_STATES if name in names]:
            names = states[:1]  # All other differences follow from this one.
        for name in names:
            values = theirs.get(name), ours.get(name)
            cause = privileges.explain(mode, case, name, *values)
            differences.append(Difference(seed, name, *values, cause))
    return differences


def _fingerprint(seeds: list[int]) -> str:
    cases = [pods.IMAGES, *map(pods.generate, seeds)]
    return hashlib.sha256(repr(cases).encode()).hexdigest()[:16]


def record(results: Results, versions: str) -> None:
    """Save portable facts. The first line has the usual values, and the others only exceptions."""
    started = [each for each in results.values() if "user.ids" in each]
    counts = Counter(fact for each in started for fact in each.items())
    usual = {name: value for (name, value), count in counts.items() if 2 * count > len(started)}
    lines = [{"versions": versions, "cases": _fingerprint([*results]), "usual": usual}]
    for seed, each in results.items():
        if "user.ids" in each:
            names = [name for name in usual | each if usual.get(name) != each.get(name)]
            lines.append({"seed": seed, "unusual": {name: each.get(name) for name in names}})
        else:
            lines.append({"seed": seed, "all": each})
    RECORDING.write_text("".join(json.dumps(line, sort_keys=True) + "\n" for line in lines))


def recorded() -> Results:
    header, *lines = map(json.loads, RECORDING.read_text().splitlines())
    results = {}
    for line in lines:
        merged = line.get("all") or header["usual"] | line["unusual"]
        results[line["seed"]] = {name: value for name, value in merged.items() if value is not None}
    is_current = header["cases"] == _fingerprint([*results])
    assert is_current, "the generator has changed: run `scripts/fuzz containers --record`"
    return results
