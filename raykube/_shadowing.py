"""Detects user modules, such as `cluster.py`, that shadow raykube's top-level packages."""

from __future__ import annotations

import os
import sys
import warnings

from raykube import _shared_names
from raykube._shared_names import PACKAGES, ROOT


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


def check() -> None:
    """Prepare a user's program for importing raykube's modules. sys.path is not changed.

    Raises ImportError if a user's file shadows one of those modules.
    """
    for name, path in shadows().items():
        raise ImportError(
            f"{path} hides raykube's package {name!r}: rename it, or move it into a package",
            name=name,
            path=path,
        )
    for name, path in _shared_names.conflicts().items():
        module = sys.modules.get(name)
        if module and not _shared_names.is_own(name, getattr(module, "__file__", None)):
            text = f"{path} hides raykube's module {name!r}: rename it"
            raise ImportError(text, name=name, path=path)
        text = f"raykube's module {name!r} hides {path} in this process: rename that file to use it"
        warnings.warn(text, stacklevel=1)
    _shared_names.claim()


def prefer_own() -> None:
    """Give raykube's packages import precedence in this process and its children.

    Call this only in raykube's own processes, never in a user's program.
    """
    _shared_names.claim()
    if shadows() or _shared_names.conflicts():
        sys.path.insert(0, ROOT)
        paths = [ROOT, *filter(None, [os.environ.get("PYTHONPATH")])]
        os.environ["PYTHONPATH"] = os.pathsep.join(paths)
