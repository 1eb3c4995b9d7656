"""Generates the layers of an image from a seed, in the shapes that image builders write."""

from __future__ import annotations

import gzip
import posixpath
import random
import struct
import tarfile
from collections.abc import Callable
from dataclasses import dataclass

from actors.zstandard import zstd

_BLOCK = tarfile.BLOCKSIZE
_NAMES = ["a", "b", "c", "lib", "with space", "größe", "caf\udce9", "-", "x.wh.y", "l" * 101]
_NAME_WEIGHTS = [8, 8, 8, 4, 1, 1, 1, 1, 1, 1]
_OWNERS = [(0, 0)] * 6 + [(0, 42), (999, 998), (65534, 65534), (1_000_680_000, 0)]
_TIMES = [0, 1, 1, 315_532_800, 1_600_000_000.5, -1]
_NET_BIND_SERVICE = struct.pack("<5I", 0x02000001, 1 << 10, 0, 0, 0)
_XATTRS = {
    "SCHILY.xattr.user.pax.flags": "em",
    "SCHILY.xattr.user.binary": "\0\udcff\n=",
    "SCHILY.xattr.security.capability": _NET_BIND_SERVICE.decode(),
    "SCHILY.xattr.com.apple.provenance": "\1\2",
    "SCHILY.xattr.trusted.note": "x",
    "LIBARCHIVE.xattr.user.ignored": "eA",
}


def _zstd_frames(data: bytes) -> bytes:
    """Compress like zstd:chunked, with several frames and a skippable one."""
    return zstd.compress(data[:700]) + zstd.compress(data[700:]) + b"\x50\x2a\x4d\x18\2\0\0\0hi"


_COMPRESSIONS: dict[str, tuple[str, Callable[[bytes], bytes]]] = {
    "none": ("tar", bytes),
    "gzip": ("tar+gzip", gzip.compress),
    "gzip members": ("tar+gzip", lambda d: gzip.compress(d[:700]) + gzip.compress(d[700:])),
    "zstd": ("tar+zstd", zstd.compress),
    "zstd frames": ("tar+zstd", _zstd_frames),
    "none, labelled gzip": ("tar+gzip", bytes),
    "zstd, labelled gzip": ("tar+gzip", zstd.compress),
}
_DAMAGE = [
    "cut in a header",
    "cut in a file",
    "cut in the end marker",
    "bad checksum",
    "entry after a zero block",
    "dangling hard link",
    "file as a parent",
    "unknown type",
    "cut compressed stream",
]


@dataclass(frozen=True)
class Layer:
    tar: bytes
    blob: bytes
    media_type: str


@dataclass(frozen=True)
class LayerCase:
    layers: list[Layer]
    steps: list[str]
    """A description of the layers, for reports."""
    refers_to_lower: bool
    """Whether a layer may use a lower layer's file as the target of a link."""


def generate(seed: int) -> LayerCase:
    return _Builder(seed).build()


class _Builder:
    """Changes a model of a file tree, and writes each change to the current layer."""

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self._random = random.Random(seed)
        self._refers_to_lower = seed % 5 == 0
        self._tree: dict[str, tarfile.TarInfo] = {}
        self._steps: list[str] = []

    def build(self) -> LayerCase:
        layers = [self._layer() for _ in range(self._random.randint(1, 4))]
        if self._seed % 7 == 0:
            layers.append(self._layer(_DAMAGE[self._seed // 7 % len(_DAMAGE)]))
        return LayerCase(layers, self._steps, self._refers_to_lower)

    def _layer(self, damage: str = "") -> Layer:
        choose = self._random.choice
        self._format = choose([tarfile.PAX_FORMAT, tarfile.PAX_FORMAT, tarfile.GNU_FORMAT])
        self._prefix = choose(["", "", "./", "/"])
        self._lists_parents = choose([True, True, False])
        self._written: set[str] = set()
        self._removed: set[str] = set()
        self._tar = b""
        if self._random.random() < 0.1:  # `git archive` writes a global header.
            self._tar = tarfile.TarInfo.create_pax_global_header({"comment": "a commit"})
        if self._prefix == "./":
            self._append("", self._header(tarfile.DIRTYPE))
        changes = {
            self._add_directory: 6,
            self._add_file: 6,
            self._add_symbolic_link: 2,
            self._add_hard_link: 3,
            self._add_special_file: 2,
            self._add_sparse_file: 0.3,
            self._add_below_link: 2,
            self._remove: 3,
            self._empty_directory: 2,
        }
        count = choose([0, 3, 5, 8])
        for change in self._random.choices(list(changes), list(changes.values()), k=count):
            change()
        tar = self._damaged(damage) if damage else self._finished()
        is_cut = damage == "cut compressed stream"
        # containerd does not download a blob of zero bytes, so an empty layer is compressed.
        compression = choose(["gzip", "zstd"] if is_cut or not tar else list(_COMPRESSIONS))
        self._steps.append(f"-- compression: {compression}; damage: {damage or 'none'}")
        suffix, compress = _COMPRESSIONS[compression]
        blob = compress(tar)[:-3] if is_cut else compress(tar)
        return Layer(tar, blob, f"application/vnd.oci.image.layer.v1.{suffix}")

    def _finished(self) -> bytes:
        padded = _padded(self._tar)
        endings = {
            "two zero blocks": padded + bytes(2 * _BLOCK),
            "a full record": _padded(padded + bytes(2 * _BLOCK), tarfile.RECORDSIZE),
            "one zero block": padded + bytes(_BLOCK),
            "no marker": padded,
            "no padding": self._tar,
            "data after the marker": padded + bytes(2 * _BLOCK) + b"a signature",
        }
        ending = self._random.choice(list(endings))
        self._steps.append(f"-- ending: {ending}")
        return endings[ending]

    def _damaged(self, damage: str) -> bytes:
        intact = _padded(self._tar)
        header = tarfile.TarInfo("last")
        match damage:
            case "cut in a header":
                return intact + header.tobuf()[:200]
            case "cut in a file":
                header.size = 100
                return intact + header.tobuf() + b"short"
            case "cut in the end marker":
                return intact + bytes(self._random.choice([100, 700]))
            case "bad checksum":
                return intact + b"X" + header.tobuf()[1:] + bytes(2 * _BLOCK)
            case "entry after a zero block":
                intact += bytes(_BLOCK)
            case "dangling hard link":
                header.type = tarfile.LNKTYPE
                header.linkname = "missing"
            case "file as a parent":
                intact += header.tobuf()
                header.name = "last/child"
            case "unknown type":
                header.type = b"Z"
        return intact + header.tobuf() + bytes(2 * _BLOCK)

    def _header(self, kind: bytes) -> tarfile.TarInfo:
        choose = self._random.choice
        header = tarfile.TarInfo()
        header.type = kind
        header.uid, header.gid = choose(_OWNERS)
        header.uname = choose(["", "root", "daemon"])
        header.mtime = choose(_TIMES)
        if self._refers_to_lower:  # A link repeats its target's time, perhaps in another format.
            header.mtime = int(header.mtime)
        if header.isdir():
            header.mode = choose([0o755, 0o755, 0o700, 0o555, 0o1777, 0o2775, 0])
        else:
            header.mode = choose([0o644, 0o755, 0o400, 0o4755, 0o2755, 0])
        # containerd's snapshotters disagree on whether a directory keeps its lower attributes.
        may_have_xattrs = header.isreg() or (header.isdir() and not self._refers_to_lower)
        if may_have_xattrs and self._random.random() < 0.3:
            name = choose([each for each in _XATTRS if header.isreg() or "security" not in each])
            header.pax_headers = {name: _XATTRS[name]}
        return header

    def _append(self, path: str, header: tarfile.TarInfo, data: bytes = b"") -> None:
        header.name = self._prefix + path
        header.size = len(data)
        self._tar = _padded(self._tar) + header.tobuf(self._format, "utf-8") + data
        owner = f"{header.uid}:{header.gid}"
        fields = (header.type, header.name, header.linkname, f"{header.mode:o}", owner)
        self._steps.append(ascii((*fields, *header.pax_headers)))

    def _write_parents(self, path: str) -> None:
        parent = posixpath.dirname(path)
        if parent and parent not in self._written:
            self._write_parents(parent)
            self._written.add(parent)
            is_new = parent not in self._tree
            header = self._tree.setdefault(parent, self._header(tarfile.DIRTYPE))
            if self._lists_parents and not is_new:
                self._append(parent, header)

    def _write(self, path: str, header: tarfile.TarInfo, data: bytes = b"") -> None:
        # A builder writes the difference of two trees, so a layer has no contradicting entries.
        # Only a plain file can be repeated, as `tar --append` does.
        is_repeated = path in self._written and not (header.isreg() and self._tree[path].isreg())
        if is_repeated or path in self._removed:
            return
        self._write_parents(path)
        if not header.isdir():
            self._forget_children(path)
        self._tree[path] = header
        self._written.add(path)
        self._append(path, header, data)

    def _forget_children(self, path: str) -> None:
        self._tree = {
            key: each for key, each in self._tree.items() if not key.startswith(path + "/")
        }

    def _directories(self) -> list[str]:
        return [path for path, header in self._tree.items() if header.isdir()]

    def _path(self) -> str:
        parent = self._random.choice(["", *self._directories()])
        if self._random.random() < 0.1:  # The layer will have no entry for this directory.
            parent = posixpath.join(parent, f"implied{len(self._steps)}")
        return posixpath.join(parent, self._random.choices(_NAMES, _NAME_WEIGHTS)[0])

    def _add_directory(self) -> None:
        self._write(self._path(), self._header(tarfile.DIRTYPE))

    def _add_file(self) -> None:
        header = self._header(self._random.choice([tarfile.REGTYPE] * 5 + [tarfile.AREGTYPE]))
        data = self._random.randbytes(self._random.choice([0, 5, 5, _BLOCK, 700]))
        self._write(self._path(), header, data)

    def _add_sparse_file(self) -> None:
        """Add a file in GNU's sparse format 1.0, whose data starts with a map of its regions."""
        if self._format == tarfile.PAX_FORMAT:
            path = self._path()
            header = self._header(tarfile.REGTYPE)
            fields = {"major": "1", "minor": "0", "realsize": "9000"}
            header.pax_headers = {f"GNU.sparse.{key}": value for key, value in fields.items()}
            self._write(path, header, _padded(b"2\n4096\n4\n9000\n0\n") + b"data")

    def _add_symbolic_link(self) -> None:
        header = self._header(tarfile.SYMTYPE)
        targets = ["missing", "../up", *(f"/{path}" for path in self._tree)]
        header.linkname = self._random.choice(targets)
        path = self._path()
        if header.linkname != f"/{path}":
            self._write(path, header)

    def _link_targets(self) -> list[str]:
        return [path for path in self._tree if self._refers_to_lower or path in self._written]

    def _add_hard_link(self) -> None:
        path = self._path()
        files = [each for each in self._link_targets() if not self._tree[each].isdir()]
        # containerd's default snapshotter rejects a link to a lower layer's device, as we do.
        files = [each for each in files if each in self._written or not self._tree[each].isdev()]
        if not files or path in self._tree:
            return
        target = self._random.choice(files)
        header = self._header(tarfile.LNKTYPE)
        header.linkname = self._prefix + target
        for field in ("mode", "uid", "gid", "mtime", "pax_headers"):
            setattr(header, field, getattr(self._tree[target], field))
        if "GNU.sparse.major" not in header.pax_headers:
            self._write(path, header)
            if path in self._tree:
                self._tree[path] = self._tree[target]

    def _add_special_file(self) -> None:
        kinds = [tarfile.FIFOTYPE, tarfile.CHRTYPE, tarfile.BLKTYPE]
        header = self._header(self._random.choice(kinds))
        header.devmajor, header.devminor = 1, 3
        self._write(self._path(), header)

    def _add_below_link(self) -> None:
        """Add a file through a link to a directory, such as /lib in a merged /usr."""
        for path in self._link_targets():
            link = self._tree[path]
            if link.issym() and link.linkname[1:] in self._directories():
                name = f"through{len(self._steps)}"
                self._write_parents(path)
                self._write_parents(f"{link.linkname[1:]}/{name}")
                self._written.add(path)
                self._append(f"{path}/{name}", self._header(tarfile.REGTYPE), b"data")
                return

    def _remove(self) -> None:
        path = self._random.choice([*self._tree, "absent"])
        if path in self._written | self._removed:
            return
        self._write_parents(path)
        self._forget_children(path)
        self._tree.pop(path, None)
        self._removed.add(path)
        parent, name = posixpath.split(path)
        self._append(posixpath.join(parent, f".wh.{name}"), tarfile.TarInfo())

    def _empty_directory(self) -> None:
        if directories := [each for each in self._directories() if each not in self._written]:
            path = self._random.choice(directories)
            self._write(path, self._header(tarfile.DIRTYPE))
            self._forget_children(path)
            if self._random.random() < 0.5:  # This name sorts before the marker.
                self._write(f"{path}/-", self._header(tarfile.REGTYPE))
            self._append(f"{path}/.wh..wh..opq", tarfile.TarInfo())


def _padded(data: bytes, size: int = _BLOCK) -> bytes:
    return data + bytes(-len(data) % size)
