"""Decides which file operations are delayed, failed or changed. Safe to use from many threads."""

from __future__ import annotations

import errno
import os
import random
import re
import stat
import threading
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

from cluster.engine.executors.bundle import Json

_METHODS = """
lookup getattr setattr readlink mknod mkdir unlink rmdir symlink rename link open read write flush
fsync opendir readdir fsyncdir statfs setxattr getxattr listxattr removexattr create getlk setlk
"""
METHODS = frozenset(_METHODS.split())
INEFFECTIVE_METHODS = frozenset({"forget", "release", "releasedir", "access", "bmap"})
"""Valid names, but the kernel does not send these operations or does not wait for them."""
NUMBERS = ("ino", "size", "blocks", "nlink", "uid", "gid", "rdev")
TIMES = ("atime", "mtime", "ctime")
KINDS = {
    "namedPipe": stat.S_IFIFO,
    "charDevice": stat.S_IFCHR,
    "blockDevice": stat.S_IFBLK,
    "directory": stat.S_IFDIR,
    "regularFile": stat.S_IFREG,
    "symlink": stat.S_IFLNK,
    "socket": stat.S_IFSOCK,
}
_GLOB_TOKEN = re.compile(r"\*\*/|\*\*|\[!?+.[^]]*]|.", re.DOTALL)
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}


def compile_glob(glob: str) -> re.Pattern[str]:
    """Compile a glob pattern to a regular expression. Raises re.error.

    Only `**` matches a slash. An empty pattern matches everything.
    """

    def translate(token: str) -> str:
        if len(token) > 2 and token.startswith("["):
            members = re.escape(token[1:-1].removeprefix("!")).replace("\\-", "-")
            return f"[^/{members}]" if token[1] == "!" else f"[{members}]"
        return _WILDCARDS.get(token) or re.escape(token)

    return re.compile("".join(map(translate, _GLOB_TOKEN.findall(glob or "**"))), re.DOTALL)


def with_mistakes(data: bytes, mistake: Json) -> bytes:
    damaged = bytearray(data)
    for _ in range(random.randint(1, mistake["max_occurrences"]) if data else 0):
        length = random.randint(1, min(mistake["max_length"], len(data)))
        start = random.randint(0, len(data) - length)
        is_zero = mistake["filling"] == "zero"
        damaged[start : start + length] = bytes(length) if is_zero else random.randbytes(length)
    return bytes(damaged)


def with_attributes(status: dict[str, int], attributes: Json) -> dict[str, int]:
    """Return a file's status with the given attributes overridden.

    `status` has the fields of `struct stat`, with times in nanoseconds.
    """
    changed = status | {f"st_{name}": attributes[name] for name in NUMBERS if name in attributes}
    for name in attributes.keys() & TIMES:
        time = attributes[name]
        changed[f"st_{name}"] = time.get("sec", 0) * 10**9 + time.get("nsec", 0)
    kind = KINDS.get(attributes.get("kind", ""), stat.S_IFMT(status["st_mode"]))
    return changed | {"st_mode": kind | stat.S_IMODE(attributes.get("perm", status["st_mode"]))}


class _Rule:
    def __init__(self, key: str, settings: Json) -> None:
        self.key, self.settings = key, settings
        self.glob = compile_glob(settings["path"])
        self.methods = set(settings["methods"] or METHODS)
        if "lookup" in self.methods:  # libfuse serves a lookup by getattr.
            self.methods.add("getattr")
        self.ended = threading.Event()
        self.free_bytes: int | None = settings["free_bytes"]

    def matches(self, method: str, path: str) -> bool:
        """Test an operation on a path in the volume. An empty `method` matches any method."""
        inside = self.settings["sub_path"]
        if (method and method not in self.methods) or not f"{path}/".startswith(f"{inside}/"):
            return False
        full = self.settings["volume_path"] + path.removeprefix(inside).removesuffix("/")
        return bool(self.glob.fullmatch(full))


class IoRules:
    """The active I/O fault rules for a volume. Paths are absolute, with the volume as the root."""

    def __init__(self) -> None:
        self._rules: dict[str, _Rule] = {}
        self._lock = threading.Lock()
        self._observed: dict[str, Counter[str]] = defaultdict(Counter)

    def replace(self, rules: dict[str, Json]) -> None:
        """Replace the active rules.

        Operations that a removed rule is delaying resume immediately.
        """
        old = self._rules
        self._rules = {key: old.get(key) or _Rule(key, each) for key, each in rules.items()}
        for key in old.keys() - rules.keys():
            old[key].ended.set()

    def take_observed(self, keys: Iterable[str] | None = None) -> dict[str, Counter[str]]:
        """Return and reset the effects of the rules `keys`, by default of all rules."""
        with self._lock:
            taken = self._observed.keys() & (self._observed if keys is None else keys)
            return {key: self._observed.pop(key) for key in taken}

    def before(self, method: str, path: str, thread: int) -> None:
        """Apply the matching fault rules before a file operation, by sleeping or raising
        OSError.
        """
        for rule in self._drawn(method, path):
            if thread == rule.settings["kubelet_thread"]:  # It resolves subPaths in the volume.
                continue
            if delay_s := rule.settings["delay_s"]:
                self._count(rule, "operations delayed")
                rule.ended.wait(delay_s)
            if (number := rule.settings["errno"]) and not rule.ended.is_set():
                self._count(rule, "operations failed")
                raise OSError(number, os.strerror(number))

    def allocate(self, path: str, size_bytes: int) -> None:
        """Take space from the rules that limit it, or return space. Raises OSError if full."""
        with self._lock:
            limits = [(r, r.free_bytes) for r in self._rules.values() if r.free_bytes is not None]
            limits = [(rule, free) for rule, free in limits if rule.matches("", path)]
            for rule, free in limits:
                if size_bytes > free:
                    self._observed[rule.key]["operations failed"] += 1
                    raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            for rule, free in limits:
                rule.free_bytes = free - size_bytes

    def free_bytes(self) -> int | None:
        limits = (rule.free_bytes for rule in self._rules.values())
        return min((limit for limit in limits if limit is not None), default=None)

    def changes_reads(self, path: str) -> bool:
        return any(r.settings["mistake"] and r.matches("read", path) for r in self._rules.values())

    def data(self, method: str, path: str, data: bytes) -> bytes:
        for rule in self._drawn(method, path):
            mistake = rule.settings["mistake"]
            if mistake and (changed := with_mistakes(data, mistake)) != data:
                self._count(rule, "operations with changed data")
                data = changed
        return data

    def status(self, path: str, status: dict[str, int]) -> dict[str, int]:
        for rule in self._drawn("", path):
            attributes = rule.settings["attributes"]
            if attributes and (changed := with_attributes(status, attributes)) != status:
                self._count(rule, "operations with changed attributes")
                status = changed
        return status

    def _drawn(self, method: str, path: str) -> Iterator[_Rule]:
        for rule in self._rules.values():
            if rule.matches(method, path) and random.random() < rule.settings["share"]:
                yield rule

    def _count(self, rule: _Rule, what: str) -> None:
        with self._lock:
            self._observed[rule.key][what] += 1
