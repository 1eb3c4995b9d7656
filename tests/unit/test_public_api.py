"""The reference page lists exactly the public names, and the earlier import paths still work."""

from __future__ import annotations

import importlib
import re
from pathlib import Path

import pytest

REFERENCE = (Path(__file__).parents[2] / "docs/reference/api-reference.md").read_text()
SECTIONS = dict(section.split("\n", 1) for section in REFERENCE.split("\n## ")[1:])
EARLIER = {
    "raykube.client": "cluster.client",
    "raykube.controllers": "cluster.controllers.program",
    "raykube.scheduler": "cluster.scheduler.framework",
}


@pytest.mark.parametrize("module", SECTIONS)
def test_the_reference_has_every_public_name_and_no_other(module: str) -> None:
    public = set(importlib.import_module(module).__all__)
    first_cells = " ".join(re.findall(r"(?m)^\| ([^|]*)", SECTIONS[module]))
    assert set(re.findall(r"`(\w+)`", first_cells)) <= public
    assert public <= set(re.findall(r"`(\w+)`", SECTIONS[module]))


@pytest.mark.parametrize("module", EARLIER)
def test_an_earlier_import_path_gives_the_same_objects(module: str) -> None:
    new, old = importlib.import_module(module), importlib.import_module(EARLIER[module])
    for name in set(old.__all__) - {"Program"}:
        assert getattr(new, name) is getattr(old, name)
