"""Generates ROWS.md, the table of rows, from the marks of the tests.

usage: python tests/behaviour/nodes/suite/table.py

The marks also control the run. Where a cell says "yes" the test must pass on that runtime, where it
says "fails" it must fail, and where it gives a reason it is skipped.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path

FOLDER = Path(__file__).parents[1]
TESTS = FOLDER.parents[1]
PAGE = FOLDER / "ROWS.md"
COLLECTED = "RAYKUBE_ROWS_TO"
RUNTIMES = ("process-user", "process-root", "cri", "simulated")

Cells = dict[str, str]

ELSEWHERE = {
    "[sig-node] Pods should support retrieving logs from the container over websockets":
        "behaviour/streams/test_streams_clients.py::test_logs_come_over_websockets",
}  # fmt: skip
"""API rows that are covered by tests in other directories."""

HEAD = """# Node features by runtime

`suite/table.py` generates this table from the marks of the tests. Most rows have the name of one of
upstream's tests. The columns are the `process` runtime with and without root, containerd, and
simulated nodes. A row that concerns only the API is tested once for all of them. A number refers to
the reason, below the table, why the test is skipped or must fail.

"""


def collected() -> dict[tuple[str, str], Cells]:
    """Collect the tests with pytest, and map (row, test) to "yes" or a reason for each runtime."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / "rows.json"
        done = subprocess.run(
            [sys.executable, "-m", "pytest", "--collect-only", "-q", str(FOLDER)],
            env={**os.environ, COLLECTED: str(path)}, capture_output=True, text=True, check=False,
            cwd=TESTS.parent,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout[-3000:]
        lines = json.loads(path.read_text())
    found: dict[tuple[str, str], Cells] = defaultdict(dict)
    for row, test, runtime, cell in lines:
        found[row, test] |= dict.fromkeys(RUNTIMES, cell) if runtime == "any" else {runtime: cell}
    for row, test in ELSEWHERE.items():
        found[row, test] = dict.fromkeys(RUNTIMES, "yes")
    return dict(found)


def page(rows: Mapping[tuple[str, str], Cells]) -> str:
    reasons: list[str] = []

    def short(cell: str) -> str:
        if cell == "yes":
            return cell
        if cell not in reasons:
            reasons.append(cell)
        number = reasons.index(cell) + 1
        return f"fails {number}" if cell.startswith("fails: ") else str(number)

    lines = [f"| behaviour | test | {' | '.join(RUNTIMES)} |", "|---|---|" + "---|" * len(RUNTIMES)]
    for (row, test), cells in sorted(rows.items()):
        shown = " | ".join(short(cells[runtime]) for runtime in RUNTIMES)
        lines.append(f"| {row} | {test} | {shown} |")
    counts = ", ".join(
        f"{runtime} {sum(cells[runtime] == 'yes' for cells in rows.values())}"
        for runtime in RUNTIMES
    )
    notes = [f"{number}. {reason}" for number, reason in enumerate(reasons, 1)]
    total = f"Passing rows, of {len(rows)}: {counts}.\n"
    return HEAD + total + "\n" + "\n".join(lines) + "\n\n" + "\n".join(notes) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page(collected()))
