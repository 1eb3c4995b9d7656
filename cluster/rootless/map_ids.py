"""Runs a command as root of a new user namespace, with the user's subordinate IDs from 1 on.

This is the mapping of `unshare --map-root-user --map-auto`, which the util-linux of Ubuntu 22.04
and RHEL 9 lacks. The file runs as a script, with only the standard library.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import pwd
import signal
import subprocess
import sys
from collections.abc import Collection

_CLONE_NEWUSER = 0x10000000


def first_range(text: str, owners: Collection[str]) -> tuple[int, int] | None:
    """Return the start and the size of a user's first range in the text of /etc/subuid."""
    for line in text.splitlines():
        owner, *numbers = line.strip().split(":")
        if owner in owners and len(numbers) == 2 and all(map(str.isdecimal, numbers)):
            return int(numbers[0]), int(numbers[1])
    return None


def _mapping_command(kind: str, own_id: int) -> list[str]:
    owners = [str(os.geteuid())]
    with contextlib.suppress(KeyError):
        owners.append(pwd.getpwuid(os.geteuid()).pw_name)
    with open(f"/etc/sub{kind}", encoding="utf-8", errors="replace") as file:
        subordinate = first_range(file.read(), owners)
    if subordinate is None:
        raise OSError(f"/etc/sub{kind} has no range for the user {owners[-1]}")
    start, size = subordinate
    return [f"new{kind}map", *map(str, (os.getpid(), 0, own_id, 1, 1, start, size - 1))]


def main(command: list[str]) -> None:
    mappings = [_mapping_command("uid", os.geteuid()), _mapping_command("gid", os.getegid())]
    # The setuid programs must start outside the namespace, but can run only once it exists.
    mappers = [
        subprocess.Popen(["sh", "-c", 'read go && exec "$@"', "sh", *each], stdin=subprocess.PIPE)
        for each in mappings
    ]
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWUSER):
        raise OSError(os.strerror(ctypes.get_errno()))
    for mapper in mappers:
        mapper.communicate(b"\n")
    if any(mapper.returncode for mapper in mappers):
        sys.exit(1)  # The program has printed the cause.
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvp(command[0], command)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except OSError as error:
        sys.exit(f"failed to map subordinate IDs: {error}")
