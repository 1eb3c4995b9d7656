"""A clone in which the examples have been run can still be installed and tried."""

from __future__ import annotations

import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """Provide a copy of the project's metadata and examples, without most of its code."""
    ignore = shutil.ignore_patterns("__pycache__", ".*")
    shutil.copytree(ROOT / "examples", tmp_path / "examples", ignore=ignore)
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    (tmp_path / "actors").mkdir()
    for name in ("pyproject.toml", "README.md", "LICENSE", "NOTICE", "actors/version.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def run_python(directory: Path, *arguments: str) -> str:
    result = subprocess.run(
        [sys.executable, *arguments], cwd=directory, capture_output=True, text=True, check=False
    )
    output = result.stdout + result.stderr
    assert result.returncode == 0, output
    return output


def test_the_wheel_has_the_manual_and_all_examples_without_bytecode(clone: Path) -> None:
    examples = {str(p.relative_to(clone)) for p in (clone / "examples").rglob("*") if p.is_file()}
    pages = {str(page.relative_to(clone)) for page in (clone / "docs").rglob("*.md")}
    run_python(clone, "-m", "compileall", "examples")
    output = run_python(clone, "-c", "from setuptools import build_meta as b; b.build_wheel('.')")
    assert "SetuptoolsDeprecationWarning" not in output
    with zipfile.ZipFile(next(clone.glob("*.whl"))) as wheel:
        names = wheel.namelist()
    assert {
        name.partition("share/raykube/")[2] for name in names if "share/" in name
    } == examples | pages
    assert {"LICENSE", "NOTICE"} <= {Path(name).name for name in names}


def test_the_pytest_example_needs_no_development_plugins(clone: Path) -> None:
    output = run_python(clone, "-m", "pytest", "-p", "no:timeout", "--co", "examples/testing")
    assert "test_operator.py" in output
