"""Shares the names `actors`, `cluster` and `raftstore` with a project's directories.

Python prefers a regular package anywhere on `sys.path` to a directory without `__init__.py`, so
raykube's packages would hide such a directory. Their `__init__.py` files define nothing, so this
module can give the package's `__path__` to the project, and find raykube's submodules separately.

Every process of raykube imports this module. It must import only small standard modules.
"""

from __future__ import annotations

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
PACKAGES = ("actors", "raftstore", "cluster")


class _SubmoduleFinder:
    is_raykube_used = False
    """If both have a submodule of one name, the project's is imported until raykube is used."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package = name.rpartition(".")[0]
        if package not in PACKAGES or not _is_shared(package):
            return None
        directories = _give_to_project(package)  # sys.path may have changed.
        if not self.is_raykube_used and _find_code(name, directories):
            return None  # Python's or pytest's finder follows the package's `__path__`.
        spec = PathFinder.find_spec(name, [os.path.join(ROOT, package)])
        if spec is not None:
            self.is_raykube_used = True
        return spec


_finder = _SubmoduleFinder()


def share(package: str) -> None:
    """Let the project's directories be imported as `package`, whose `__init__.py` calls this."""
    _install_finder()
    directories = _give_to_project(package)
    if directories and _has_explicit_precedence(os.path.dirname(directories[0])):
        claim()


def claim() -> None:
    """Give raykube's submodules precedence from now on."""
    _install_finder()
    _finder.is_raykube_used = True


def is_claimed() -> bool:
    return _finder.is_raykube_used


def conflicts() -> dict[str, str]:
    """Return the paths of the project's modules that are named like raykube's, by module name."""
    paths = {}
    for package in PACKAGES:
        if directories := _project_directories(package):
            for entry in sorted(os.listdir(os.path.join(ROOT, package))):
                stem = entry.removesuffix(".py")
                name = f"{package}.{stem}"
                if stem.isidentifier() and (path := _find_code(name, directories)):
                    paths[name] = path
    return paths


def is_own(module_name: str, file: str | None) -> bool:
    """Return whether a module's file belongs to raykube."""
    directory = os.path.realpath(os.path.join(ROOT, module_name.partition(".")[0]))
    return file is not None and os.path.realpath(file).startswith(directory + os.sep)


def _has_explicit_precedence(project: str) -> bool:
    """Return whether PYTHONPATH puts raykube first, as it does in the children of the command."""
    if os.environ.get("PYTHONPATH", "").partition(os.pathsep)[0] != ROOT:
        return False
    entries = [os.path.abspath(entry) for entry in sys.path if isinstance(entry, str)]
    return ROOT in entries[: entries.index(project)]


def _install_finder() -> None:
    if _finder not in sys.meta_path:
        sys.meta_path.insert(0, _finder)


def _is_shared(package: str) -> bool:
    """Return whether the imported package is raykube's, or a directory without `__init__.py`."""
    if package not in sys.modules:
        return False
    file = getattr(sys.modules[package], "__file__", None)
    return file is None or is_own(package, file)


def _project_directories(package: str) -> list[str]:
    candidates = (os.path.join(entry, package) for entry in sys.path if isinstance(entry, str))
    directories = dict.fromkeys(os.path.abspath(each) for each in candidates if os.path.isdir(each))
    return [each for each in directories if not os.path.exists(os.path.join(each, "__init__.py"))]


def _give_to_project(package: str) -> list[str]:
    """Make `pkgutil` and `importlib.resources` see the project's directories, and return them."""
    directories = _project_directories(package)
    module = sys.modules[package]
    # With an editable install, Python may already have imported the project's namespace package.
    if directories and isinstance(module.__path__, list) and module.__path__ != directories:
        from importlib.util import module_from_spec

        module.__path__[:] = directories  # An import in progress holds this list.
        spec = PathFinder.find_spec(package, [os.path.dirname(each) for each in directories])
        if spec is not None and spec.origin is None:
            module.__loader__ = module_from_spec(spec).__loader__
            module.__spec__ = spec
    return directories


def _find_code(name: str, directories: list[str]) -> str | None:
    """Return the path of a submodule. A directory of other files, such as YAML, does not count."""
    for directory in directories:
        path = os.path.join(directory, name.rpartition(".")[2])
        if os.path.isfile(f"{path}.py"):
            return f"{path}.py"
        if any(file.endswith(".py") for _, _, files in os.walk(path) for file in files):
            return path
    return None
