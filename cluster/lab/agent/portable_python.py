"""Copies this Python with its libraries and dynamic loader, to run the agent in any image.

The copy in DIRECTORY runs as `DIRECTORY/loader --library-path DIRECTORY/lib DIRECTORY/bin/python`.
"""

from __future__ import annotations

import ctypes
import importlib
import os
import shutil
import sys
from pathlib import Path

_UNUSED = ("*-packages", "test", "config-*", "idlelib", "ensurepip", "lib2to3", "*.opt-?.pyc")


class _Library(ctypes.Structure):
    """The first fields of `struct dl_phdr_info`."""

    _fields_ = (("address", ctypes.c_void_p), ("path", ctypes.c_char_p))


_Callback = ctypes.CFUNCTYPE(
    ctypes.c_int, ctypes.POINTER(_Library), ctypes.c_size_t, ctypes.c_void_p
)


def copy_to(directory: Path) -> None:
    importlib.import_module(".__main__", __package__)  # This loads the libraries that it needs.
    standard = Path(os.__file__).parent
    for name in {"bin", "lib", sys.platlibdir}:
        shutil.rmtree(directory / name, ignore_errors=True)
        (directory / name).mkdir()
    shutil.copytree(
        standard,
        directory / sys.platlibdir / standard.name,
        ignore=shutil.ignore_patterns(*_UNUSED),
        ignore_dangling_symlinks=True,
    )
    shutil.copy(sys.executable, directory / "bin/python")
    for library in _loaded_libraries():
        if library.name.startswith("ld-"):
            shutil.copy(library, directory / "loader")
        elif library.name.startswith("lib"):
            _copy_library(library, directory / "lib")


def _copy_library(library: Path, directory: Path) -> None:
    """Copy a library with all its names, of which the dynamic loader reports only the first."""
    shutil.copy(library, directory)
    for alias in library.parent.glob(f"{library.name[:4]}*"):
        if not (directory / alias.name).exists() and alias.resolve() == library.resolve():
            (directory / alias.name).symlink_to(library.name)


def _loaded_libraries() -> list[Path]:
    """Ask the dynamic loader for its libraries, under the names by which programs refer to them.

    The paths in /proc/self/maps are unusable, because on nested overlays they lack the mount point.
    """
    paths: list[Path] = []

    def record(library: ctypes._Pointer[_Library], _size: int, _data: int | None) -> int:
        paths.append(Path(os.fsdecode(library.contents.path or b"")))
        return 0

    ctypes.CDLL(None).dl_iterate_phdr(_Callback(record), None)
    return paths


if __name__ == "__main__":
    copy_to(Path(sys.argv[1]))
