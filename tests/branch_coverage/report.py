"""Combines the coverage of all processes, and reports it with the files that never ran."""

from pathlib import Path

import coverage

ROOT = Path(__file__).parents[2]
PARTS = {"tests": ["tests"], "source": ["actors", "cluster", "raftstore", "raykube"]}

if __name__ == "__main__":
    measurement = coverage.Coverage()
    measurement.combine(strict=True)
    for part, directories in PARTS.items():
        files = [str(path) for name in directories for path in (ROOT / name).rglob("*.py")]
        percent = measurement.html_report(files, directory=str(ROOT / "build/coverage" / part))
        print(f"coverage of the {part}: {percent:.1f} %")
