"""Detects user modules, such as `cluster.py`, that shadow raykube's top-level packages."""

from __future__ import annotations

import importlib.util
import os
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
_PACKAGES = ("actors", "raftstore", "cluster")


def shadows() -> dict[str, str]:
    """Return the path of each module that shadows one of raykube's packages, by package name."""
    found = {}
    for name in _PACKAGES:
        if name in sys.modules:
            path = getattr(sys.modules[name], "__file__", None)
            places = getattr(sys.modules[name], "__path__", ())
        else:
            spec = importlib.util.find_spec(name)
            path = spec and spec.origin
            places = (spec and spec.submodule_search_locations) or ()
        path = path or next(iter(places), None)  # A directory without __init__.py has no file.
        own = os.path.join(ROOT, name, "__init__.py")
        if path and os.path.realpath(path) != os.path.realpath(own):
            found[name] = path
    return found


def check() -> None:
    """Raise ImportError if a user's file shadows one of raykube's packages. sys.path is not
    changed.
    """
    for name, path in shadows().items():
        raise ImportError(
            f"{path} hides raykube's package {name!r}: rename it, or move it into a package",
            name=name,
            path=path,
        )


def prefer_own() -> None:
    """Give raykube's packages import precedence in this process and its children.

    Call this only in raykube's own processes, never in a user's program.
    """
    if shadows():
        sys.path.insert(0, ROOT)
        paths = [ROOT, *filter(None, [os.environ.get("PYTHONPATH")])]
        os.environ["PYTHONPATH"] = os.pathsep.join(paths)
