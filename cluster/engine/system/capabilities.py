"""Limits a container's Linux capabilities by permanently dropping all others."""

from __future__ import annotations

import errno
from collections.abc import Iterable

from actors import process_files
from cluster.engine.system import linux

_ALL = """
CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE
NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT
SYS_PTRACE SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE
AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ
PERFMON BPF CHECKPOINT_RESTORE
"""
_USUAL = """
CHOWN DAC_OVERRIDE FSETID FOWNER MKNOD NET_RAW SETGID SETUID SETFCAP SETPCAP NET_BIND_SERVICE
SYS_CHROOT KILL AUDIT_WRITE
"""
NAMES = tuple(_ALL.split())
"""The names in the numeric order of linux/capability.h."""
DEFAULT = frozenset(_USUAL.split())
"""The default set of containerd and Docker."""


def kept(add: Iterable[str], drop: Iterable[str], *, privileged: bool) -> frozenset[str]:
    """Return a container's capabilities. Names may have the prefix CAP_, and ALL means all."""
    if privileged:
        return frozenset(NAMES)
    plus, minus = _names(add), _names(drop)
    # This is containerd's order: add ALL, drop ALL, add the named ones, and drop the named ones.
    base = frozenset(NAMES) if "ALL" in plus else DEFAULT
    if "ALL" in minus:
        base = frozenset()
    return (base | plus) - minus - {"ALL"}


def _names(texts: Iterable[str]) -> frozenset[str]:
    return frozenset(text.upper().removeprefix("CAP_") for text in texts)


def mask_of(names: Iterable[str]) -> int:
    """Convert names, with or without CAP_, to the kernel's bit mask."""
    found = _names(names)
    return sum(1 << number for number, name in enumerate(NAMES) if name in found)


def available() -> frozenset[str]:
    """Return this process's capability bounding set, which is the most a container can have."""
    mask = int(process_files.read_status("/proc/self/status")[b"CapBnd"], 16)
    return frozenset(name for number, name in enumerate(NAMES) if mask >> number & 1)


def limit_bounding_set(mask: int) -> None:
    """Drop all capabilities outside `mask` from the bounding set of this process."""
    for number in range(64):
        if not mask >> number & 1:
            try:
                linux.prctl(linux.PR_CAPBSET_DROP, number)
            except OSError as error:
                if error.errno == errno.EINVAL:  # The kernel has no more capabilities.
                    return
                raise
