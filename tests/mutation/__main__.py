"""Draws mutants, runs the tests that cover each, and prints those that survive."""

from __future__ import annotations

import argparse
import json
import math
import os
import random
import sys
from collections import Counter
from pathlib import Path

import pytest

import capabilities
from capabilities.plugin import declared
from mutation import mutants, runner
from mutation.areas import AREAS, TESTS
from mutation.mutants import Mutant

_RESULTS = Path("build/mutation")
_PATHS = [entry.partition(":")[0] for entries in AREAS.values() for entry in entries]


def _parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/mutate", description=__doc__)
    add = parser.add_argument
    add("areas", nargs="*", default=list(AREAS), metavar="AREA", help=", ".join(AREAS))
    add("--count", type=int, default=10, help="mutants in each area (default: 10)")
    add("--seed", type=int, default=random.randrange(10**6))
    add("--only", nargs="+", metavar="ID", help="run these mutants instead of a sample")
    add("--skip", nargs="+", default=(), metavar="ID", help="do not draw these mutants")
    add("--test-seconds", type=float, default=math.inf, help="limit the tests of each mutant")
    return parser.parse_args()


def _draw(area: str, options: argparse.Namespace) -> list[Mutant]:
    population = [mutant for entry in AREAS[area] for mutant in mutants.generate(entry)]
    if options.only:
        return [mutant for mutant in population if mutant.id in options.only]
    eligible = [mutant for mutant in population if mutant.id not in options.skip]
    count = min(options.count, len(eligible))
    print(f"{area}: {count} of {len(population)} mutants, seed {options.seed}")
    sample = random.Random(f"{options.seed} {area}").sample(eligible, count)
    return sorted(sample, key=lambda mutant: (mutant.path, mutant.line))


class Campaign:
    """The pytest plugin that replaces the loop over the collected tests."""

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._killers: dict[str, str] = {}
        """The last test that killed a mutant of a function, which likely kills the next one too."""

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("failed to collect the tests")
        items = [item for item in session.items if capabilities.has(*declared(item))]
        self._baselines = runner.measure(items, _PATHS, _RESULTS / "baselines.json")
        self._items = [item for item in items if self._baselines[item.nodeid].has_passed]
        self._items.sort(key=lambda item: self._baselines[item.nodeid].duration_s)
        unusable = Counter(item.location[0] for item in {*session.items} - {*self._items})
        print(f"{len(self._items)} tests; skipped or failing without a mutant: {dict(unusable)}")
        self._functions = runner.live_functions(_PATHS)
        for area in self._options.areas:
            outcomes = Counter(self._judge(area, each) for each in _draw(area, self._options))
            print(f"{area}: {dict(outcomes)}", flush=True)
        return True

    def _covering_tests(self, mutant: Mutant) -> list[pytest.Item]:
        selected = []
        total_s = 0.0
        for item in self._items:
            baseline = self._baselines[item.nodeid]
            if any(line in mutant.statement_lines for line in baseline.lines.get(mutant.path, ())):
                total_s += baseline.duration_s
                if total_s <= self._options.test_seconds:
                    selected.append(item)
        killer = self._killers.get(mutant.function.name)
        return sorted(selected, key=lambda item: item.nodeid != killer)

    def _judge(self, area: str, mutant: Mutant) -> str:
        outcome, test = "uncovered", ""
        if items := self._covering_tests(mutant):
            outcome, test = runner.find_killer(mutant, self._functions, items, self._baselines)
        place = f"{mutant.path}:{mutant.line}"
        if outcome == "killed":
            self._killers[mutant.function.name] = test
        else:
            print(f"{mutant.id} {outcome} {place} {mutant.change}", flush=True)
        record = {"id": mutant.id, "area": area, "place": place, "change": mutant.change}
        record |= {"outcome": outcome, "test": test, "tests": len(items)}
        with (_RESULTS / f"{self._options.seed}.jsonl").open("a") as results:
            print(json.dumps(record), file=results)
        return outcome


if __name__ == "__main__":
    if not os.environ.get("MUTATION_SANDBOX"):
        sys.exit("mutants can delete any file: run scripts/mutate, which confines them")
    arguments = [*runner.PYTEST_OPTIONS, "-m", "not more and not cluster", *TESTS]
    sys.exit(pytest.main(arguments, plugins=[Campaign(_parse_options())]))
