"""The numbers of system calls, and the arguments with which calls name files."""

from __future__ import annotations

from enum import IntEnum, auto
from typing import NamedTuple

from cluster.engine.tracing.ptrace import IS_X86

AT_FDCWD, AT_SYMLINK_NOFOLLOW, AT_SYMLINK_FOLLOW, AT_EMPTY_PATH = -100, 0x100, 0x400, 0x1000

BY_ARCHITECTURE = {
    # On x86_64 and on aarch64.
    "getuid": (102, 174), "geteuid": (107, 175), "getresuid": (118, 148),
    "getgid": (104, 176), "getegid": (108, 177), "getresgid": (120, 150),
    "setuid": (105, 146), "setreuid": (113, 145), "setresuid": (117, 147),
    "setgid": (106, 144), "setregid": (114, 143), "setresgid": (119, 149),
    "setfsuid": (122, 151), "setfsgid": (123, 152), "capget": (125, 90), "capset": (126, 91),
    "getgroups": (115, 158), "setgroups": (116, 159), "prctl": (157, 167),
    "chown": (92, -1), "lchown": (94, -1), "fchown": (93, 55), "fchownat": (260, 54),
    "chmod": (90, -1), "fchmod": (91, 52), "fchmodat": (268, 53), "fchmodat2": (452, 452),
    "stat": (4, -1), "fstat": (5, 80), "lstat": (6, -1), "newfstatat": (262, 79),
    "statx": (332, 291), "statfs": (137, 43), "truncate": (76, 45),
    "open": (2, -1), "creat": (85, -1), "openat": (257, 56), "close": (3, 57), "mmap": (9, 222),
    "access": (21, -1), "faccessat": (269, 48), "faccessat2": (439, 439),
    "mkdir": (83, -1), "mkdirat": (258, 34), "mknod": (133, -1), "mknodat": (259, 33),
    "rmdir": (84, -1), "unlink": (87, -1), "unlinkat": (263, 35),
    "rename": (82, -1), "renameat": (264, 38), "renameat2": (316, 276),
    "link": (86, -1), "linkat": (265, 37), "symlink": (88, -1), "symlinkat": (266, 36),
    "readlink": (89, -1), "readlinkat": (267, 78), "inotify_add_watch": (254, 27),
    "utime": (132, -1), "utimes": (235, -1), "futimesat": (261, -1), "utimensat": (280, 88),
    "setxattr": (188, 5), "lsetxattr": (189, 6), "fsetxattr": (190, 7),
    "getxattr": (191, 8), "lgetxattr": (192, 9),
    "listxattr": (194, 11), "llistxattr": (195, 12), "flistxattr": (196, 13),
    "removexattr": (197, 14), "lremovexattr": (198, 15), "fremovexattr": (199, 16),
    "getcwd": (79, 17), "chdir": (80, 49), "fchdir": (81, 50), "chroot": (161, 51),
    "uname": (63, 160),
    "execve": (59, 221), "execveat": (322, 281),
    "socket": (41, 198), "bind": (49, 200), "listen": (50, 201), "connect": (42, 203),
    "getsockname": (51, 204), "getpeername": (52, 205), "sendto": (44, 206),
    "sendmsg": (46, 211), "sendmmsg": (307, 269),
    "getsockopt": (55, 209), "name_to_handle_at": (303, 264), "fanotify_mark": (301, 263),
    "quotactl": (179, 60), "uselib": (134, -1), "mount": (165, 40), "umount2": (166, 39),
    "pivot_root": (155, 41), "swapon": (167, 224), "swapoff": (168, 225), "acct": (163, 89),
    "setns": (308, 268), "move_mount": (429, 429),
    "pidfd_send_signal": (424, 424), "pidfd_open": (434, 434), "close_range": (436, 436),
    "openat2": (437, 437), "pidfd_getfd": (438, 438), "process_madvise": (440, 440),
    "epoll_pwait2": (441, 441), "landlock_create_ruleset": (444, 444),
    "landlock_add_rule": (445, 445), "landlock_restrict_self": (446, 446),
    "memfd_secret": (447, 447), "futex_waitv": (449, 449), "cachestat": (451, 451),
    "mseal": (462, 462), "io_uring_setup": (425, 425),
}  # fmt: skip
_COLUMN = 0 if IS_X86 else 1
NUMBERS = {name: each[_COLUMN] for name, each in BY_ARCHITECTURE.items() if each[_COLUMN] >= 0}
STAT_CALLS = ("newfstatat", "statx", "fstat", "stat", "lstat")
OPEN_CALLS = ("openat", "open")


class Last(IntEnum):
    """How a call treats a symbolic link that is the last component of its path.

    The members are parts of cache keys, and a plain `Enum` computes its hash in Python.
    """

    FOLLOW = auto()
    KEEP = auto()
    """Follow the link only if the path has a trailing slash."""
    ENTRY = auto()
    """The call creates or removes the directory entry."""


class FileArgument(NamedTuple):
    """The indexes of the arguments that name a file. A missing argument is None."""

    descriptor: int | None
    path: int | None
    last: Last = Last.FOLLOW
    flags: int | None = None

    @property
    def following(self) -> int:
        """The index of the argument after the file."""
        return (self.path or 0) + 1


_BY_SHAPE = {
    "open creat stat statfs access chmod chown truncate utime utimes chdir chroot execve "
    "setxattr getxattr listxattr removexattr": FileArgument(None, 0),
    "lstat lchown readlink link lsetxattr lgetxattr llistxattr lremovexattr": FileArgument(
        None, 0, Last.KEEP
    ),
    "mkdir mknod rmdir unlink rename": FileArgument(None, 0, Last.ENTRY),
    "fstat fchmod fchown fsetxattr flistxattr fremovexattr": FileArgument(0, None),
    "openat faccessat fchmodat futimesat": FileArgument(0, 1),
    "mkdirat mknodat unlinkat renameat renameat2": FileArgument(0, 1, Last.ENTRY),
    "newfstatat faccessat2 fchmodat2 utimensat": FileArgument(0, 1, flags=3),
    "fchownat execveat": FileArgument(0, 1, flags=4),
    "statx": FileArgument(0, 1, flags=2),
    "readlinkat": FileArgument(0, 1, Last.KEEP),
    "linkat name_to_handle_at": FileArgument(0, 1, Last.KEEP, 4),
    "symlink": FileArgument(None, 1, Last.ENTRY),
    "symlinkat": FileArgument(1, 2, Last.ENTRY),
    "inotify_add_watch": FileArgument(None, 1),
}
FILES = {name: shape for names, shape in _BY_SHAPE.items() for name in names.split()}
FILE_TUPLES = {name: (*shape,) for name, shape in FILES.items()}
"""The same shapes for the hot paths, because Python unpacks a plain tuple faster."""
OPEN_FLAGS_AT = {name: FILES[name].following for name in OPEN_CALLS}
NEW_NAMES = {
    **dict.fromkeys(("rename", "link"), FileArgument(None, 1, Last.ENTRY)),
    **dict.fromkeys(("renameat", "renameat2", "linkat"), FileArgument(2, 3, Last.ENTRY)),
}
