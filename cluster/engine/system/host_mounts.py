"""Reads the host's mount table."""

from __future__ import annotations

from collections.abc import Iterator

_PSEUDO = frozenset(
    [
        "autofs",
        "binfmt_misc",
        "bpf",
        "cgroup",
        "cgroup2",
        "configfs",
        "debugfs",
        "devpts",
        "devtmpfs",
        "efivarfs",
        "fusectl",
        "hugetlbfs",
        "mqueue",
        "nsfs",
        "proc",
        "pstore",
        "ramfs",
        "rpc_pipefs",
        "securityfs",
        "sysfs",
        "tmpfs",
        "tracefs",
    ]
)
_MOUNTS_MAX = 64


def _unescape(text: str) -> str:
    if "\\" not in text:
        return text
    return text.encode().decode("unicode_escape").encode("latin-1").decode()


def mounts() -> Iterator[tuple[str, str]]:
    """Yield (mount point, file system type) for this mount namespace, in mount order."""
    with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as file:
        for line in file:
            before, _, after = line.partition(" - ")
            yield _unescape(before.split()[4]), after.split()[0]


def supports_labels(path: str) -> bool:
    """Return whether the file system of a resolved path stores SELinux labels."""
    options = ""
    with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as file:
        for fields in sorted((line.split() for line in file), key=lambda each: len(each[4])):
            if f"{path}/".startswith(_unescape(fields[4]).rstrip("/") + "/"):
                options = fields[-1]
    return "seclabel" in options.split(",")


def real() -> list[str]:
    """Return the mount points of real file systems other than `/`.

    An overlay of `/` would not include them. tmpfs and kernel file systems are excluded.
    """
    found = {point for point, kind in mounts() if point != "/" and kind not in _PSEUDO}
    return sorted(found)[:_MOUNTS_MAX]
