"""Commands that work in this installation of raykube, whichever tool has created it."""

from __future__ import annotations

import importlib.util
import os
import shlex
import shutil
import sys
import sysconfig
from pathlib import Path


def raykube_command() -> str:
    """Return the shell words that run this installation's command from any directory."""
    script = Path(sysconfig.get_path("scripts"), "raykube")
    on_path = shutil.which("raykube")
    if not script.exists():
        return "raykube" if on_path else shlex.join([sys.executable, "-m", "raykube"])
    return "raykube" if on_path and script.samefile(on_path) else shlex.quote(str(script))


def install_command() -> list[str]:
    """Return the equivalent of `pip install` for this environment. Raises FileNotFoundError.

    The environments of `uv tool`, `uv venv` and `venv --without-pip` contain no pip.
    """
    if importlib.util.find_spec("pip"):
        return [sys.executable, "-P", "-m", "pip", "install"]
    search_path = os.pathsep.join([*os.get_exec_path(), os.path.expanduser("~/.local/bin")])
    if uv := shutil.which("uv", path=search_path):
        return [uv, "pip", "install", "--python", sys.executable]
    if wheel := _bundled_pip():
        return [sys.executable, str(wheel / "pip"), "install"]
    if pip := shutil.which("pip3", path=search_path):
        return [pip, "--python", sys.executable, "install"]
    raise FileNotFoundError(f"{sys.prefix} has no package installer: put uv or pip3 on PATH")


def install_hint(requirement: str) -> str:
    try:
        return shlex.join([*install_command(), requirement])
    except FileNotFoundError as error:
        return f"install {requirement} ({error})"


def _bundled_pip() -> Path | None:
    """Return the wheel from which `ensurepip` would install pip. pip can run from its wheel."""
    default = Path(sysconfig.get_path("stdlib"), "ensurepip", "_bundled")
    directory = Path(sysconfig.get_config_var("WHEEL_PKG_DIR") or default)
    return next(directory.glob("pip-*.whl"), None)


def child_environment() -> dict[str, str]:
    """Return an environment in which `python -P -m` finds raykube's packages before a user's."""
    if __name__.startswith("actors."):  # Nothing shadows them: see `raykube._shadowing`.
        return dict(os.environ)
    paths = [str(Path(__file__).parents[2]), *filter(None, [os.environ.get("PYTHONPATH")])]
    return {**os.environ, "PYTHONPATH": os.pathsep.join(paths)}
