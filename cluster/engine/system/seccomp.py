"""Builds the RuntimeDefault seccomp filter.

Like the default profile of Docker and containerd, it blocks the system calls that affect the system
outside a container, unless the container has the capability that allows them.
"""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Iterable
from functools import cache
from typing import Any

from cluster.engine.system import linux

_ARCHITECTURES = {"x86_64": (0xC000003E, 0), "aarch64": (0xC00000B7, 1)}
"""Each architecture's audit number and its column in the table below."""
_OF_32_BITS = {"x86_64": (0x40000003, 2), "aarch64": (0x40000028, 3)}
"""The same for the 32-bit variant of each architecture, which has its own call numbers."""
_OCI_ARCHITECTURES = {
    "x86_64": ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
    "aarch64": ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
}
_X32 = 0x40000000
_REFUSED = {
    # By the capability that allows them: each call's number on x86_64, aarch64, i386 and arm, or -1
    # if it does not exist.
    "SYS_ADMIN": {
        "bpf": (321, 280, 357, 386), "fanotify_init": (300, 262, 338, 367),
        "fsconfig": (431, 431, 431, 431), "fsmount": (432, 432, 432, 432),
        "fsopen": (430, 430, 430, 430), "fspick": (433, 433, 433, 433), "mount": (165, 40, 21, 21),
        "mount_setattr": (442, 442, 442, 442), "move_mount": (429, 429, 429, 429),
        "open_tree": (428, 428, 428, 428), "perf_event_open": (298, 241, 336, 364),
        "pivot_root": (155, 41, 217, 218), "quotactl": (179, 60, 131, 131),
        "quotactl_fd": (443, 443, 443, 443), "setdomainname": (171, 162, 121, 121),
        "sethostname": (170, 161, 74, 74), "setns": (308, 268, 346, 375),
        "swapoff": (168, 225, 115, 115), "swapon": (167, 224, 87, 87),
        "umount2": (166, 39, 52, 52), "unshare": (272, 97, 310, 337),
        "lookup_dcookie": (212, 18, 253, 249), "umount": (-1, -1, 22, -1),
    },
    "SYS_MODULE": {
        "delete_module": (176, 106, 129, 129), "init_module": (175, 105, 128, 128),
        "finit_module": (313, 273, 350, 379), "create_module": (174, -1, 127, -1),
        "query_module": (178, -1, 167, -1), "get_kernel_syms": (177, -1, 130, -1),
    },
    "SYS_BOOT": {
        "reboot": (169, 142, 88, 88), "kexec_load": (246, 104, 283, 347),
        "kexec_file_load": (320, 294, -1, 401),
    },
    "SYS_PTRACE": {"kcmp": (312, 272, 349, 378), "process_madvise": (440, 440, 440, 440)},
    "SYS_RAWIO": {"iopl": (172, -1, 110, -1), "ioperm": (173, -1, 101, -1)},
    "SYS_TIME": {
        "settimeofday": (164, 170, 79, 79), "clock_settime": (227, 112, 264, 262),
        "clock_settime64": (-1, -1, 404, 404), "stime": (-1, -1, 25, -1),
    },
    "SYS_PACCT": {"acct": (163, 89, 51, 51)},
    "SYS_NICE": {
        "get_mempolicy": (239, 236, 275, 320), "mbind": (237, 235, 274, 319),
        "set_mempolicy": (238, 237, 276, 321), "move_pages": (279, 239, 317, 344),
        "migrate_pages": (256, 238, 294, 400), "set_mempolicy_home_node": (450, 450, 450, 450),
    },
    "SYSLOG": {"syslog": (103, 116, 103, 103)},
    "SYS_TTY_CONFIG": {"vhangup": (153, 58, 111, 111)},
    "DAC_READ_SEARCH": {"open_by_handle_at": (304, 265, 342, 371)},
    "": {
        "add_key": (248, 217, 286, 309), "keyctl": (250, 219, 288, 311),
        "request_key": (249, 218, 287, 310), "nfsservctl": (180, 42, 169, 169),
        "sysfs": (139, -1, 135, 135), "uselib": (134, -1, 86, 86), "_sysctl": (156, -1, 149, 149),
        "ustat": (136, -1, 62, 62), "userfaultfd": (323, 282, 374, 388),
        "vserver": (236, -1, 273, 313), "io_uring_setup": (425, 425, 425, 425),
        "io_uring_enter": (426, 426, 426, 426), "io_uring_register": (427, 427, 427, 427),
        "vm86": (-1, -1, 166, -1), "vm86old": (-1, -1, 113, -1),
    },
}  # fmt: skip
_CLONE, _CLONE3, _PERSONALITY = (56, 220, 120, 120), 435, (135, 92, 136, 136)
_CLONE_NEW = 0x7E020000
_PERSONALITIES = (0, 8, 0x20000, 0x20008, 0xFFFFFFFF)
LOAD, JUMP_EQUAL, JUMP_SET, JUMP_AT_LEAST, RETURN = 0x20, 0x15, 0x45, 0x35, 0x06
_JUMP = 0x05
"""An unconditional jump of any distance. Conditional jumps reach only 255 instructions."""
NUMBER_AT, ARCHITECTURE_AT, FIRST_ARGUMENT_AT = 0, 4, 16
ALLOW, _EPERM, ENOSYS, KILL = 0x7FFF0000, 0x00050001, 0x00050026, 0x80000000
TRACE = 0x7FF00000
SKIP = 0x00050000
"""The call returns 0 without being executed."""

Instruction = tuple[int, int, int, int]
"""(opcode, jump if true, jump if false, operand)"""


class Unsupported(Exception):
    """There is no filter for this architecture."""


@cache
def native_architecture() -> tuple[int, int]:
    """Return this host's audit number, and its column in tables of system call numbers."""
    if (machine := os.uname().machine) not in _ARCHITECTURES:
        raise Unsupported(f"no seccomp filter for {machine}")
    return _ARCHITECTURES[machine]


def return_for(values: Iterable[int], action: int) -> list[Instruction]:
    """Return instructions that finish with `action` if the loaded value is one of `values`."""
    return [step for each in values for step in ((JUMP_EQUAL, 0, 1, each), (RETURN, 0, 0, action))]


def default_filter(capabilities: Iterable[str], machine: str = "") -> list[Instruction]:
    """Return RuntimeDefault for a container with these capabilities. Raises Unsupported."""
    machine = machine or os.uname().machine
    if machine not in _ARCHITECTURES:
        raise Unsupported(f"no seccomp filter for {machine}")
    have = set(capabilities)
    native, column = _ARCHITECTURES[machine]
    older, its_column = _OF_32_BITS[machine]
    first = _rules(have, column, has_x32=machine == "x86_64")
    return [
        (LOAD, 0, 0, ARCHITECTURE_AT),
        (JUMP_EQUAL, 0, 1, older),
        (_JUMP, 0, 0, len(first) + 2),
        (JUMP_EQUAL, 1, 0, native),
        (RETURN, 0, 0, KILL),
        *first,
        *_rules(have, its_column),
    ]


def default_profile(capabilities: Iterable[str], machine: str = "") -> dict[str, Any]:
    """Describe `default_filter` in the OCI format, for runtimes that compile it themselves."""
    have = set(capabilities)
    names = [name for needed, calls in _REFUSED.items() if needed not in have for name in calls]
    rules: list[dict[str, Any]] = [{"names": sorted(names), "action": "SCMP_ACT_ERRNO"}]
    if "SYS_ADMIN" not in have:
        rules.append({"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": errno.ENOSYS})
        rules += [_masked("clone", bit, bit) for bit in _bits(_CLONE_NEW)]
    # The format cannot say "none of these values". The harmless bits aside, an allowed
    # personality has all bits equal, so a set bit followed by a clear bit identifies the others.
    harmless = _PERSONALITIES[-2]
    others = _bits(_PERSONALITIES[-1] & ~harmless)
    followers = [*others[1:], others[0]]
    rules += [_masked("personality", a | b, a) for a, b in zip(others, followers, strict=True)]
    rules += [_masked("personality", others[0] | bit, others[0]) for bit in _bits(harmless)]
    architectures = _OCI_ARCHITECTURES[machine or os.uname().machine]
    return {"defaultAction": "SCMP_ACT_ALLOW", "architectures": architectures, "syscalls": rules}


def _bits(mask: int) -> list[int]:
    return [1 << number for number in range(32) if mask >> number & 1]


def _masked(call: str, mask: int, value: int) -> dict[str, Any]:
    """Return a seccomp rule that denies a system call if `first argument & mask == value`."""
    argument = {"index": 0, "value": mask, "valueTwo": value, "op": "SCMP_CMP_MASKED_EQ"}
    return {"names": [call], "action": "SCMP_ACT_ERRNO", "args": [argument]}


def _rules(have: set[str], column: int, *, has_x32: bool = False) -> list[Instruction]:
    """Return the BPF instructions of the default seccomp filter for one architecture."""
    found: list[Instruction] = [(LOAD, 0, 0, NUMBER_AT)]
    if has_x32:
        found += [(JUMP_AT_LEAST, 0, 1, _X32), (RETURN, 0, 0, ENOSYS)]
    found += return_for(sorted(_refused(have, column)), _EPERM)
    if "SYS_ADMIN" not in have:
        found += [(JUMP_EQUAL, 0, 1, _CLONE3), (RETURN, 0, 0, ENOSYS)]
        found += _clone(_CLONE[column])
    found += _personality(_PERSONALITY[column])
    return [*found, (RETURN, 0, 0, ALLOW)]


def _refused(have: set[str], column: int) -> set[int]:
    numbers = {
        each[column]
        for capability, calls in _REFUSED.items()
        if capability not in have
        for each in calls.values()
    }
    return numbers - {-1}


def _clone(number: int) -> list[Instruction]:
    """Allow `clone` for threads and processes, but not for new namespaces."""
    return [
        (JUMP_EQUAL, 0, 4, number),
        (LOAD, 0, 0, FIRST_ARGUMENT_AT),
        (JUMP_SET, 0, 1, _CLONE_NEW),
        (RETURN, 0, 0, _EPERM),
        (RETURN, 0, 0, ALLOW),
    ]


def _personality(number: int) -> list[Instruction]:
    """Allow `personality` only with safe values.

    This check must come last in the filter, because it replaces the system call number in the
    accumulator with the argument.
    """
    checks = return_for(_PERSONALITIES, ALLOW)
    inside = [(LOAD, 0, 0, FIRST_ARGUMENT_AT), *checks, (RETURN, 0, 0, _EPERM)]
    return [(JUMP_EQUAL, 0, len(inside), number), *inside]


def unknown_calls(last: int, machine: str) -> bytes:
    """Return a filter that makes system calls numbered above `last` fail with ENOSYS.

    It is combined with a default-deny filter, so that programs fall back to older system calls
    instead of failing.
    """
    architecture, _ = _ARCHITECTURES[machine]
    return packed(
        [
            (LOAD, 0, 0, ARCHITECTURE_AT),
            (JUMP_EQUAL, 0, 4, architecture),
            (LOAD, 0, 0, NUMBER_AT),
            (JUMP_AT_LEAST, 2, 0, _X32),
            (JUMP_AT_LEAST, 0, 1, last + 1),
            (RETURN, 0, 0, ENOSYS),
        ]
    )


def packed(program: list[Instruction]) -> bytes:
    """Encode a BPF program in the kernel's binary format."""
    return b"".join(struct.pack("HBBI", *instruction) for instruction in program)


install = linux.install_seccomp_filter
