"""Detects modules of the user, such as `cluster.py`, that hide raykube's top-level packages."""

from __future__ import annotations

import importlib.util
import os
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
_PACKAGES = ("actors", "raftstore", "cluster")


def shadows() -> dict[str, str]:
    """Return the path of each foreign module that has the name of one of raykube's packages."""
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
    """Raise an ImportError that names the user's file. The user's process keeps its sys.path."""
    for name, path in shadows().items():
        raise ImportError(
            f"{path} hides raykube's package {name!r}: rename it, or move it into a package",
            name=name,
            path=path,
        )


def prefer_own() -> None:
    """Let raykube's packages win in this process and its children. Only for raykube's processes."""
    if shadows():
        sys.path.insert(0, ROOT)
        paths = [ROOT, *filter(None, [os.environ.get("PYTHONPATH")])]
        os.environ["PYTHONPATH"] = os.pathsep.join(paths)
