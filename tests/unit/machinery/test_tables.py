"""The schema tables match their generator's output."""

from __future__ import annotations

import json
import lzma
import runpy
from pathlib import Path

ROOT = Path(__file__).parents[3]
TABLES = ROOT / "cluster/machinery/tables"


def test_the_tables_are_those_that_the_generator_writes() -> None:
    generator = runpy.run_path(str(ROOT / "scripts/generate-tables"))
    facts = json.loads(lzma.decompress(generator["FACTS"].read_bytes()))
    made = generator["tables"](facts)
    assert {path.name for path in TABLES.glob("*.json")} == made.keys()
    differing = [name for name, text in made.items() if (TABLES / name).read_text() != text]
    assert differing == [], "run scripts/generate-tables"
