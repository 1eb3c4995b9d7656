"""The Python API works in a program that has its own `actors.py` or `cluster.py`."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from patience import seconds

from raykube._shared_names import PACKAGES, ROOT

PROGRAM = """
import raykube, raykube.client, raykube.cloud, raykube.controllers, raykube.scheduler
import raykube.testing
for module in (raykube, raykube.testing):
    for name in module.__all__:
        getattr(module, name)

def step():
    assert 1 == 2, "wrong"

functions = raykube._shadowing.import_own("cluster.handle.user_functions")
print(functions.StepCall(step).begin(None, [], 0)["failure"])
"""


def test_the_public_names_load_without_the_users_modules(tmp_path: Path) -> None:
    for name in PACKAGES:
        (tmp_path / f"{name}.py").write_text("raise SystemExit('imported a module of the user')")
    (tmp_path / "main.py").write_text(PROGRAM)
    command = [sys.executable, "main.py"]
    result = subprocess.run(
        command, cwd=tmp_path, capture_output=True, text=True, timeout=seconds(60)
    )
    assert result.stderr + result.stdout == "AssertionError at main.py:9: wrong\n"


def test_the_source_imports_its_packages_only_with_from() -> None:
    """Only `from` is translated to the private names, so `import` would load the user's module."""
    plain_import = re.compile(rf"^ *import ({'|'.join(PACKAGES)})\b", re.MULTILINE)
    sources = [path for top in (*PACKAGES, "raykube") for path in Path(ROOT, top).rglob("*.py")]
    assert sources
    assert [path for path in sources if plain_import.search(path.read_text())] == []
