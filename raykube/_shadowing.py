"""Lets raykube work next to user modules, such as `cluster.py`, that shadow its packages.

raykube's own processes put its packages first on `sys.path`. A user's program must keep its
modules, so there the public API loads the packages as `raykube._packages.cluster` and so on. Only
those modules get an `__import__` that translates the names.
"""

from __future__ import annotations

import builtins
import os
import sys
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader

from raykube import _shared_names
from raykube._shared_names import PACKAGES, ROOT

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from types import ModuleType
    from typing import Any

_PRIVATE = "raykube._packages"
_IMPORTERS = {f"raykube.{name}" for name in ("_api", "client", "cloud", "controllers", "scheduler")}
"""The modules of `raykube` that import from the other packages."""


def shadows() -> dict[str, str]:
    """Return the path of each module that shadows one of raykube's packages, by package name."""
    import importlib.util  # Container launchers load this module, and never call this function.

    paths = {}
    for name in PACKAGES:
        if name in sys.modules:
            path = getattr(sys.modules[name], "__file__", None)
        else:
            path = getattr(importlib.util.find_spec(name), "origin", None)
        # A directory without __init__.py has no file, and shares its name with raykube.
        if path and not _shared_names.is_own(name, path):
            paths[name] = path
    return paths


def _needs_private_names() -> bool:
    conflicts = _shared_names.conflicts()
    if shadows() or (conflicts and not _shared_names.is_claimed()):
        return True
    files = {name: getattr(sys.modules.get(name), "__file__", None) for name in conflicts}
    return any(file and not _shared_names.is_own(name, file) for name, file in files.items())


def _import_privately(
    name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0
) -> ModuleType:
    # raykube imports its packages only with `from`. Other imports, such as pickle's, are a user's.
    if fromlist and not level and name.partition(".")[0] in PACKAGES:
        name = f"{_PRIVATE}.{name}"
    return builtins.__import__(name, globals, locals, fromlist, level)


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = vars(builtins) | {"__import__": _import_privately}
        super().exec_module(module)


class _Finder:
    _is_private: bool | None = None

    def is_private(self) -> bool:
        """Decide once for each process, so that all public modules share their classes."""
        if self._is_private is None:
            self._is_private = _needs_private_names()
            if not self._is_private:
                _shared_names.claim()
        return self._is_private

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: object = None
    ) -> ModuleSpec | None:
        if _PRIVATE in (name, name.rpartition(".")[0]):
            # The packages' own `__init__.py` files only share the public names.
            package = ModuleSpec(name, None)
            package.submodule_search_locations = [os.path.join(ROOT, *name.split(".")[2:])]
            return package
        if not (name.startswith(f"{_PRIVATE}.") or (name in _IMPORTERS and self.is_private())):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is not None and spec.origin is not None:
            spec.loader = _Loader(name, spec.origin)
        return spec


_finder = _Finder()


def install() -> None:
    """Put the finder first, also ahead of one that pytest has added since."""
    sys.meta_path[:] = [_finder, *(each for each in sys.meta_path if each is not _finder)]


def import_own(name: str) -> ModuleType:
    """Import a module of any of raykube's packages into a user's program."""
    install()
    load = _import_privately if _finder.is_private() else builtins.__import__
    return load(name, fromlist=["__name__"])


def prefer_own() -> None:
    """Give raykube's packages import precedence in this process and its children.

    Call this only in raykube's own processes, never in a user's program.
    """
    _shared_names.claim()
    if shadows() or _shared_names.conflicts():
        sys.path.insert(0, ROOT)
        paths = [ROOT, *filter(None, [os.environ.get("PYTHONPATH")])]
        os.environ["PYTHONPATH"] = os.pathsep.join(paths)
