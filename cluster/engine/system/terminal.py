"""Creates a pseudo-terminal in the container's own /dev and attaches its process to it."""

from __future__ import annotations

import fcntl
import os
import struct
import termios

from cluster.engine.system import paths

_TIOCSPTLCK, _TIOCGPTPEER = 0x40045431, 0x5441


def new(root: int) -> tuple[int, int]:
    """Open (master, slave) in the container's devpts. The slave is never looked up by name."""
    with paths.resolve(root, "/dev/pts/ptmx") as found:
        master = paths.reopen(root, found, os.O_RDWR)
    fcntl.ioctl(master, _TIOCSPTLCK, struct.pack("i", 0))
    return master, fcntl.ioctl(master, _TIOCGPTPEER, os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC)


def take(slave: int) -> None:
    """Make `slave` the controlling terminal and the standard streams of this process."""
    fcntl.ioctl(slave, termios.TIOCSCTTY, 0)
    for descriptor in (0, 1, 2):
        os.dup2(slave, descriptor)
    if slave > 2:
        os.close(slave)


def resize(master: int, columns: int, rows: int) -> None:
    size = struct.pack("HHHH", rows & 0xFFFF, columns & 0xFFFF, 0, 0)
    fcntl.ioctl(master, termios.TIOCSWINSZ, size)
