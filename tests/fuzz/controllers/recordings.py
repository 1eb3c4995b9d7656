"""Reads, writes and compares transcripts. Each family of scenarios has one file."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping
from pathlib import Path

from fuzz.controllers import scenarios
from fuzz.controllers.stage import Transcript

DIRECTORY = Path(__file__).with_name("recorded")


def load() -> dict[str, Transcript]:
    transcripts = {}
    for path in sorted(DIRECTORY.glob("*.txt")):
        for block in path.read_text().strip().split("\n\n"):
            title, *steps = re.split(r"\n(?=> )", block)
            transcripts[title.removeprefix("# ")] = steps
    return transcripts


def save(transcripts: Mapping[str, Transcript]) -> None:
    """Add the peer's transcripts to the recordings."""
    merged = load() | dict(transcripts)
    files: dict[str, list[str]] = {}
    for name in sorted(merged, key=lambda name: (len(name), name)):
        block = "\n".join([f"# {name}", *merged[name]])
        files.setdefault(scenarios.family_of(name), []).append(block)
    for family, blocks in files.items():
        (DIRECTORY / f"{family}.txt").write_text("\n\n".join(blocks) + "\n")


def first_difference(ours: Transcript, peers: Transcript) -> str:
    """Describe the first step that differs, or return "" if the transcripts are equal."""
    for number, steps in enumerate(itertools.zip_longest(ours, peers, fillvalue="(no step)"), 1):
        own, other = (step.splitlines() for step in steps)
        if own != other:
            lines = [f"  ours: {line}" for line in own if line not in other]
            lines += [f"  peer: {line}" for line in other if line not in own]
            return "\n".join([f"step {number} {own[0]}", *lines])
    return ""
