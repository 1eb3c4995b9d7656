"""The results of a scenario's steps, and their files, which have one line of JSON per step."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

DIRECTORY = Path(__file__).with_name("recorded")

ScoreTable = dict[str, dict[str, int]]
"""Weighted scores by plugin and feasible node."""


@dataclass
class Step:
    action: str
    changes: dict[str, str] = field(default_factory=dict)
    """The new state of each pod and claim that changed."""
    scores: dict[str, str] = field(default_factory=dict)
    """By pod, the result of `format_scores`."""

    def __str__(self) -> str:
        return json.dumps([part for part in (self.action, self.changes, self.scores) if part])


def format_scores(table: ScoreTable) -> str:
    """List the feasible nodes and then their scores, under the capitals of each plugin's name."""
    nodes = sorted(table["Sum"])
    rows = [" ".join(nodes)]
    for plugin, scores in sorted(table.items()):
        if any(scores.values()):
            initials = "".join(filter(str.isupper, plugin))
            rows.append(" ".join([initials, *(str(scores[node]) for node in nodes)]))
    return "; ".join(rows)


def seeds() -> list[int]:
    return sorted(int(path.stem) for path in DIRECTORY.glob("*.jsonl"))


def load(seed: int) -> list[Step]:
    lines = (DIRECTORY / f"{seed}.jsonl").read_text(encoding="utf-8").splitlines()
    return [Step(*json.loads(line)) for line in lines]


def save(seed: int, steps: Sequence[Step]) -> None:
    (DIRECTORY / f"{seed}.jsonl").write_text(
        "".join(f"{step}\n" for step in steps), encoding="utf-8"
    )
