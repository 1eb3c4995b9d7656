"""Compares our results with containerd's. Every intended difference is in this module."""

from __future__ import annotations

import re
from dataclasses import dataclass, field

from fuzz.container_images.registry_cases import RegistryCase
from fuzz.container_images.trees import File, Tree

from cluster.engine.system.id_maps import IdMaps

PHRASES = (
    "400 Bad Request",
    "401 Unauthorized",
    "403 Forbidden",
    "408 Request Timeout",
    "429 Too Many Requests",
    "500 Internal Server Error",
    "502 Bad Gateway",
    "503 Service Unavailable",
    "504 Gateway Timeout",
    "connection refused",
    "failed to authorize",
    "failed to pull and unpack image",
    "no basic auth credentials",
    "no match for platform in manifest",
    "not found",
    "pull access denied",
    "pull rate limit",
    "toomanyrequests",
)
"""The words by which clients and people distinguish temporary from permanent pull errors."""


@dataclass(frozen=True)
class Unpacked:
    tree: Tree = field(default_factory=dict)
    error: str = ""


@dataclass(frozen=True)
class Pulled:
    label: str = ""
    """Names the entry of the index that was pulled."""
    error: str = ""

    @property
    def phrases(self) -> list[str]:
        return [phrase for phrase in PHRASES if phrase in self.error]


def compare_pulls(case: RegistryCase, theirs: Pulled, ours: Pulled) -> list[str]:
    # containerd stores an artifact that is not an image, although no container can start from it.
    if case.fault == "helm-chart" and theirs.label and "not a container image" in ours.error:
        return []
    if theirs.label == ours.label and set(theirs.phrases) <= set(ours.phrases):
        return []
    return [f"containerd: {theirs.label or theirs.error}", f"ours: {ours.label or ours.error}"]


def compare_trees(theirs: Unpacked, ours: Unpacked, ids: IdMaps) -> list[str]:
    """Return the differences, for a node that has the user and group IDs `ids`."""
    # containerd rejects a valid layer if an implied directory is below a lower layer's former file.
    if re.search(r"lstat .*/implied\d+: not a directory", theirs.error):
        return []
    if bool(theirs.error) != bool(ours.error):
        return [f"containerd: {theirs.error or 'unpacked'}", f"ours: {ours.error or 'unpacked'}"]
    # We leave out device nodes, since every container gets its own /dev.
    tree = {path: file for path, file in theirs.tree.items() if file.kind not in "bc"}
    differences = []
    for path in sorted(tree.keys() | ours.tree.keys()):
        expected, actual = tree.get(path), ours.tree.get(path)
        if expected and actual:
            expected = _expected_file(expected, actual, ids)
        if expected != actual:
            differences.append(f"{path!a}: containerd has {expected!a}, we have {actual!a}")
    return differences


def _expected_file(theirs: File, ours: File, ids: IdMaps) -> File:
    if theirs.mtime_ms is None:  # The layers do not define this directory's time.
        theirs = theirs._replace(mtime_ms=ours.mtime_ms)
    if ids.is_single:
        # Without privileges, a file cannot have capabilities. Owners and modes are emulated with
        # an extended attribute, which the kernel allows only on regular files and directories.
        xattrs = {name: each for name, each in theirs.xattrs.items() if name.startswith("user.")}
        theirs = theirs._replace(xattrs=xattrs)
        if theirs.kind in "lp":
            mode = theirs.mode & 0o1777 | 0o600
            theirs = theirs._replace(uid=ids.uids[0][0], gid=ids.gids[0][0], mode=mode)
    elif not ids.has_uid(theirs.uid):
        # Root gets the files of an ID that the namespace does not map, without their set-ID bits.
        theirs = theirs._replace(uid=0, mode=theirs.mode & 0o1777)
    return theirs
