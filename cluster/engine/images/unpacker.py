"""The process that checks and unpacks layers, so that this work cannot slow down a node.

`STORE/layers/KEY/fs` is an unpacked layer. The owners of its files depend on the user namespace, so
processes other than the host's root use `fs-SUFFIX`, with one directory for each ID mapping.

A layer is synced before it is published. The disposable file `fs.seal` has a hash of its files'
metadata, and the layer is unpacked again if a file has changed. With a single ID, `fs-single.marks`
has the layer's `owner_marks`.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import io
import json
import os
import shutil
import signal
import sys
from collections.abc import Sequence
from typing import IO, Any, NamedTuple

from actors import state_files
from cluster.engine.images.documents import BadImage
from cluster.engine.images.layers import Bounds, UnpackTotals, unpack
from cluster.engine.system import id_maps, linux, owner_marks

BAD_IMAGE = 65
"""The exit code for an image that can never be unpacked."""
_PROGRESS_BYTES = 4 << 20


class LayerJob(NamedTuple):
    directory: str
    blob: str
    diff_id: str
    is_verified: bool
    """Whether the caller has had the seal checked before."""


def tree_name() -> str:
    ids = id_maps.available()
    if ids.is_complete:
        return "fs"
    if ids.is_single:
        return "fs-single"
    return "fs-" + hashlib.sha256(repr(tuple(ids)).encode()).hexdigest()[:12]


def read_seal(tree: str) -> tuple[str, UnpackTotals] | None:
    """Return a layer's hash, and the totals of the layer and all layers below it."""
    return state_files.read_disposable_json(
        f"{tree}.seal", lambda seal: (seal["hash"], UnpackTotals(**seal["totals"]))
    )


def main() -> None:
    """Serve the request on stdin. Print the numbers of bytes that were read, and then any error."""
    linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
    request = json.load(sys.stdin)
    bounds, totals = Bounds(**request["bounds"]), UnpackTotals()
    lower: list[str] = []
    try:
        for job in map(LayerJob._make, request["layers"]):
            os.makedirs(job.directory, mode=0o700, exist_ok=True)
            tree = os.path.join(job.directory, tree_name())
            with open(f"{tree}.lock", "wb") as lock:
                fcntl.flock(lock, fcntl.LOCK_EX)
                totals = _check(job, tree) or _unpack(job, tree, lower, bounds, totals)
                if id_maps.available().is_single:
                    owner_marks.index_layer(tree)
            lower.insert(0, tree)
    except (BadImage, OSError) as error:
        print(error)
        sys.exit(BAD_IMAGE if isinstance(error, BadImage) else 1)


def _check(job: LayerJob, tree: str) -> UnpackTotals | None:
    """Return the totals of a layer that is unpacked and intact."""
    seal = read_seal(tree)
    if seal is None or not os.path.isdir(tree) or not (job.is_verified or seal[0] == _hash(tree)):
        return None
    print(os.path.getsize(job.blob), flush=True)
    return seal[1]


def _unpack(
    job: LayerJob, tree: str, lower: Sequence[str], bounds: Bounds, totals: UnpackTotals
) -> UnpackTotals:
    new = f"{tree}.new"
    shutil.rmtree(new, ignore_errors=True)  # A crash may have interrupted an earlier attempt.
    owner_marks.forget_layer(tree)
    os.mkdir(new)
    try:
        blob: IO[bytes]
        with io.BufferedReader(_ReportingFile(job.blob), _PROGRESS_BYTES) as blob:
            unpack(blob, new, bounds, totals, job.diff_id, lower)
        with contextlib.suppress(FileNotFoundError):  # Containers may still use these files.
            os.rename(tree, f"{tree}.replaced-{os.urandom(8).hex()}")
        state_files.publish(new, tree)
    finally:
        shutil.rmtree(new, ignore_errors=True)
    state_files.write_disposable_json(f"{tree}.seal", {"hash": _hash(tree), "totals": vars(totals)})
    return totals


class _ReportingFile(io.FileIO):
    def readinto(self, buffer: Any) -> int:
        count = super().readinto(buffer) or 0
        print(count, flush=True)
        return count


def _hash(tree: str) -> str:
    """Hash every file's metadata, except the change time, which a new hard link also updates."""
    hasher, directories = hashlib.sha256(), [tree]
    while directories:
        # An image can have directories that are unreadable, or too deep for a path.
        with contextlib.suppress(OSError):
            for entry in sorted(os.scandir(directories.pop()), key=lambda each: each.name):
                status = entry.stat(follow_symlinks=False)
                fields = f"{entry.name}/{status.st_size}/{status.st_mtime_ns}/{status.st_mode}/"
                hasher.update(os.fsencode(fields))
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
    return hasher.hexdigest()
