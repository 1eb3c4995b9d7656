"""Runs a command as an unprivileged user.

Python or the project may be below a directory that only root can enter. The command then gets a
mount namespace in which that directory is world-readable and contains nothing else.
"""

from __future__ import annotations

import sys
from pathlib import Path

PROJECT = Path(__file__).parents[3]
NEEDED = tuple(dict.fromkeys([Path(sys.base_prefix), Path(sys.prefix), PROJECT]))

OPENED = """
aside=/mnt  # of this namespace alone
mount -t tmpfs -o mode=755 none "$aside"
for path in {paths}; do mkdir -p "$aside/$path"; mount --rbind "$path" "$aside/$path"; done
for path in {closed}; do mount -t tmpfs -o mode=755 none "$path"; done
for path in {paths}; do mkdir -p "$path"; mount --rbind "$aside/$path" "$path"; done
umount -l "$aside"
exec "$@"
"""


def closed_above(path: Path) -> Path | None:
    """Return the topmost directory on the path that other users cannot traverse."""
    for folder in [*reversed(path.parents), path]:
        if not folder.stat().st_mode & 0o001:
            return folder
    return None


def command(user: int, *words: str) -> list[str]:
    """Wrap a command so that it runs as this user."""
    ids = [f"--reuid={user}", f"--regid={user}", "--clear-groups", "--no-new-privs"]
    lowered = ["setpriv", *ids, *words]
    behind = {path: closed for path in NEEDED if (closed := closed_above(path))}
    if not behind:
        return lowered
    script = OPENED.format(
        paths=" ".join(map(str, behind)), closed=" ".join(sorted(set(map(str, behind.values()))))
    )
    return ["unshare", "--mount", "--propagation=private", "sh", "-ec", script, "sh", *lowered]
