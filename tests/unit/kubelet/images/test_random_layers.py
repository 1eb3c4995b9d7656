"""Property test: random layers never change anything outside their root, and stack correctly.

`RAYKUBE_CASES=10000` runs more seeds. All absolute names point into the test's own directory.
"""

from __future__ import annotations

import contextlib
import io
import os
import random
import shutil
import stat
import subprocess
import tarfile
from pathlib import Path
from typing import Any

import pytest

from cluster.engine.images.documents import BadImage
from cluster.engine.images.flattening import flatten
from cluster.engine.images.layers import Bounds, UnpackTotals, unpack

CASES = int(os.environ.get("RAYKUBE_CASES", "300"))
NAMES = ("a", "b")
"""Few names, so that entries often replace each other and match the sentinel's entries."""


class LayerGenerator:
    def __init__(self, seed: int, sentinel: Path) -> None:
        self._random, self._sentinel = random.Random(seed), sentinel
        self._files: list[str] = []

    def layers(self) -> list[list[tuple[str, Any]]]:
        return [self._layer() for _ in range(self._random.randint(1, 3))]

    def _layer(self) -> list[tuple[str, Any]]:
        entries: list[tuple[str, Any]] = []
        files: tuple[str, ...] = ()
        count = self._random.randint(1, 10)
        while len(entries) < count:
            path, fields = self._entry()
            normalized = os.path.normpath(os.path.join("/", path))
            # An entry below a file of its own layer makes the whole image invalid, so it is rare.
            if normalized.startswith(files) and self._random.random() > 0.05:
                continue
            if fields and fields.get("type") not in (tarfile.DIRTYPE, tarfile.SYMTYPE):
                files += (f"{normalized}/",)
            entries.append((path, fields))
        return entries

    def _path(self) -> str:
        start = self._random.choices(["", "../sentinel/", f"{self._sentinel}/"], [8, 1, 1])[0]
        parts = self._random.choices(
            [*NAMES, "..", "."], [6, 6, 1, 1], k=self._random.randint(0, 2)
        )
        return start + "/".join([*parts, self._random.choice(NAMES)])

    def _link_target(self) -> str:
        outside = [
            str(self._sentinel),
            "../sentinel",
            "../../sentinel",
            f"{self._sentinel}/a",
            "..",
        ]
        return self._random.choice([*outside, self._path()])

    def _entry(self) -> tuple[str, Any]:
        path, choose = self._path(), self._random.choice
        parent, slash, name = path.rpartition("/")
        attributes = {
            "mode": choose([0o777, 0o4755, 0]),
            "uid": 1234,
            "gid": 4321,
            "mtime": 5,
            "pax_headers": {"SCHILY.xattr.user.layer": "set"},
        }
        kinds = ["directory", "symlink", "file", "hard link", "fifo", "whiteout", "opaque"]
        match self._random.choices(kinds, [6, 6, 4, 1, 1, 2, 1])[0]:
            case "directory":
                return path, attributes | {"type": tarfile.DIRTYPE}
            case "symlink":
                return path, attributes | {"type": tarfile.SYMTYPE, "linkname": self._link_target()}
            case "hard link":
                target = choose([*self._files, self._path()])
                return path, attributes | {"type": tarfile.LNKTYPE, "linkname": target}
            case "fifo":
                return path, attributes | {"type": tarfile.FIFOTYPE}
            case "whiteout":
                return f"{parent}{slash}.wh.{name}", b""
            case "opaque":
                return f"{parent}{slash}.wh..wh..opq", b""
        self._files.append(path)
        return path, attributes | {"data": b"from the layer"}


def snapshot(path: Path, root: Path) -> dict[Path, Any]:
    """Return the content and attributes of everything at and below `path`, except `root`."""
    info = path.lstat()
    attributes = (info.st_mode, info.st_uid, info.st_gid, info.st_nlink, info.st_mtime_ns)
    xattrs = {name: os.getxattr(path, name) for name in os.listxattr(path)}
    is_directory = stat.S_ISDIR(info.st_mode)
    content = None if is_directory else path.read_bytes()
    found = {path: (attributes, info.st_ctime_ns, xattrs, content)}
    for child in path.iterdir() if is_directory else ():
        if child != root:
            found |= snapshot(child, root)
    return found


def test_random_layers_change_nothing_outside_their_root(made: Any, tmp_path: Path) -> None:
    # The padding keeps chains of `..` inside the test's directory even if unpacking is broken.
    parent = tmp_path.joinpath(*["padding"] * 12)
    sentinel, root = parent / "sentinel", parent / "root"
    (sentinel / "a" / "a").mkdir(0o700, parents=True)
    for name in ("b", "a/b", "a/a/b"):
        (sentinel / name).write_bytes(b"from the host")
    descriptors, accepted = len(os.listdir("/proc/self/fd")), 0
    for seed in range(CASES):
        root.mkdir()
        before, layers = snapshot(tmp_path, root), LayerGenerator(seed, sentinel).layers()
        try:
            for layer in layers:
                unpack(io.BytesIO(made.tar_of(*layer)), str(root), Bounds(), UnpackTotals())
            accepted += 1
        except BadImage:
            pass
        assert snapshot(tmp_path, root) == before, f"seed {seed}: {layers}"
        shutil.rmtree(root)
    assert accepted > CASES / 2, "most images must be unpacked completely"
    assert len(os.listdir("/proc/self/fd")) <= descriptors, "unpacking leaked file descriptors"


LISTING = r"find . -mindepth 1 -printf '%p %y %m %U %l\n' | sort"


def unpack_both_ways(made: Any, directory: Path, seed: int) -> list[str]:
    """Apply random layers one after another to `in-place`, and also stack them."""
    (directory / "in-place").mkdir(parents=True)
    generator, lower = LayerGenerator(seed, directory / "sentinel"), list[str]()
    for index, entries in enumerate(generator.layers() + generator.layers()):
        layer = made.tar_of(*entries)
        unpack(io.BytesIO(layer), str(directory / "in-place"), Bounds(), UnpackTotals())
        (top := directory / str(index)).mkdir()
        try:
            unpack(io.BytesIO(layer), str(top), Bounds(), UnpackTotals(), lower=lower)
        except BadImage as error:
            pytest.fail(f"seed {seed}: only the stack is refused: {error}")
        lower.insert(0, str(top))
    return lower


def refuse(*_: object, **__: object) -> None:
    raise PermissionError


@pytest.mark.parametrize(
    "view",
    [
        "copy",
        "copy without devices",
        pytest.param("overlayfs", marks=pytest.mark.needs("mounts")),
    ],
)
def test_stacked_layers_show_the_same_files_as_layers_applied_in_place(
    made: Any, tmp_path: Path, view: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if view == "copy without devices":
        monkeypatch.setattr(os, "mknod", refuse)
    compared = 0
    for seed in range(CASES // 8):
        directory = tmp_path / str(seed)
        with contextlib.suppress(BadImage):
            layers = unpack_both_ways(made, directory, seed)
            (directory / "view").mkdir()
            command = ["sh", "-ec", f"cd view; {LISTING}"]
            if view == "overlayfs":
                mount = f"mount -t overlay overlay -o lowerdir={':'.join(layers)} view"
                command = ["unshare", "--mount", "sh", "-ec", f"{mount}; {command[-1]}"]
            else:
                flatten(layers, str(directory / "view"))
            expected = subprocess.check_output(["sh", "-c", LISTING], cwd=directory / "in-place")
            assert subprocess.check_output(command, cwd=directory) == expected, f"seed {seed}"
            compared += 1
    assert compared > CASES / 40, "too few images were valid"
