"""scripts/find-python on a mock PATH, whose default Python is one that Ray lacks."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).parents[2] / "scripts/find-python"


def write_program(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


@pytest.fixture(params=["3, 9", "3, 15"])
def programs(tmp_path: Path, request: pytest.FixtureRequest) -> Path:
    (directory := tmp_path / "my programs").mkdir()
    shutil.copy(SCRIPT, directory)
    shutil.copy(SCRIPT.parents[1] / ".python-version", tmp_path)
    for name in ("bash", "dirname", "mkdir", "ln"):
        (directory / name).symlink_to(shutil.which(name) or name)
    disguise = f"import ctypes, ssl, sys, venv; sys.version_info = {request.param}"
    write_program(
        directory / "python3", f'code=$3; shift 3; "{sys.executable}" -c "{disguise}; $code" "$@"'
    )
    write_program(directory / "uv", "exit 1")
    return directory


def find(programs: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": str(programs), "HOME": str(programs), **variables}
    return subprocess.run([programs / SCRIPT.name], env=environment, capture_output=True, text=True)


def test_another_python_of_the_host_is_used_unless_the_user_has_chosen(programs: Path) -> None:
    (programs / "python3.12").symlink_to(sys.executable)
    assert find(programs).stdout == f"{programs}/python3.12\n"
    refusal = find(programs, PYTHON="python3")
    assert (refusal.returncode, refusal.stdout) == (1, "")
    assert "3.11 to 3.14" in refusal.stderr


@pytest.mark.parametrize(
    ("content", "version"),
    [("3.12\n", "3.12"), ("3.12", "3.12"), ("system\n", "3.13"), ("", "3.13")],
)
def test_the_version_of_the_clone_is_preferred(programs: Path, content: str, version: str) -> None:
    for name in ("python3.11", "python3.12", "python3.13"):
        (programs / name).symlink_to(sys.executable)
    (programs.parent / ".python-version").write_text(content)
    assert find(programs).stdout == f"{programs}/python{version}\n"


@pytest.mark.parametrize("chosen", ["", "python3.12"])
def test_a_shim_is_replaced_by_its_interpreter(programs: Path, chosen: str) -> None:
    (shims := programs / "shims").mkdir()
    # Like pyenv's, this shim works in the clone only if the variable overrides .python-version.
    write_program(programs / "pyenv", "echo 3.12.1")
    # The shim reports a placeholder, because find-python replaces an unoptimized build from pyenv.
    interpreter = programs / "interpreter"
    interpreter.touch()
    disguise = f"import sys; sys.executable = '{interpreter}'"
    run = f'code=$3; shift 3; exec "{sys.executable}" -c "{disguise}; $code" "$@"'
    write_program(shims / "python3.12", f'[ "$PYENV_VERSION" ] || exit 1; {run}')
    result = find(programs, PATH=f"{shims}:{programs}", PYTHON=chosen)
    assert Path(result.stdout.strip()).samefile(interpreter)


def test_uv_provides_a_python_if_the_host_has_none(programs: Path) -> None:
    assert "set PYTHON" in find(programs).stderr
    target = "$UV_PYTHON_INSTALL_DIR/cpython/bin"
    write_program(
        programs / "uv", f'mkdir -p "{target}"; ln -s "{sys.executable}" "{target}/python3"'
    )
    assert find(programs).stdout == f"{programs.parent}/.venv-python/cpython/bin/python3\n"
