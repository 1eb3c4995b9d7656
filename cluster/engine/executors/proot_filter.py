"""Builds the seccomp filter that disables the system calls that proot does not translate.

proot 5.1 passes unknown system calls to the kernel, where they would act on the host's paths. With
ENOSYS, C libraries and language runtimes fall back to the older calls that proot knows.
"""

from __future__ import annotations

from cluster.engine.system import linux, seccomp
from cluster.engine.system.seccomp import ALLOW, ENOSYS, JUMP_EQUAL, LOAD, RETURN

_UNTRANSLATED = {
    "execveat": (322, 281),
    "fanotify_mark": (301, 263),
    "quotactl": (179, 60),
    "statx": (332, 291),
}
_FIRST_UNIFIED = 424
"""From this number on, all architectures agree, and only the listed calls are allowed."""
_WITHOUT_PATHS = {
    "pidfd_send_signal": 424, "pidfd_open": 434, "close_range": 436, "pidfd_getfd": 438,
    "process_madvise": 440, "epoll_pwait2": 441, "landlock_create_ruleset": 444,
    "landlock_add_rule": 445, "landlock_restrict_self": 446, "memfd_secret": 447,
    "futex_waitv": 449, "cachestat": 451, "mseal": 462,
}  # fmt: skip
_PRCTL = (157, 167)


def build() -> bytes:
    """Return the filter. It kills 32-bit programs, whose system calls have other numbers."""
    architecture, column = seccomp.native_architecture()
    program = [
        (LOAD, 0, 0, seccomp.ARCHITECTURE_AT),
        (JUMP_EQUAL, 1, 0, architecture),
        (RETURN, 0, 0, seccomp.KILL),
        (LOAD, 0, 0, seccomp.NUMBER_AT),
        *seccomp.return_for((each[column] for each in _UNTRANSLATED.values()), ENOSYS),
        *seccomp.return_for(_WITHOUT_PATHS.values(), ALLOW),
        (seccomp.JUMP_AT_LEAST, 0, 1, _FIRST_UNIFIED),
        (RETURN, 0, 0, ENOSYS),
        # proot cannot read the arguments of a process that is not dumpable.
        (JUMP_EQUAL, 0, 3, _PRCTL[column]),
        (LOAD, 0, 0, seccomp.FIRST_ARGUMENT_AT),
        *seccomp.return_for([linux.PR_SET_DUMPABLE], seccomp.SKIP),
        (RETURN, 0, 0, ALLOW),
    ]
    return seccomp.packed(program)
