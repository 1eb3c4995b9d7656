"""Creates directories that containers see, with modes that do not depend on the kubelet's umask."""

from __future__ import annotations

import os


def create(path: str) -> None:
    """Create a directory and its missing parents with mode 0755. Existing ones are unchanged."""
    if not os.path.isdir(path):
        create(os.path.dirname(os.path.abspath(path)))
        os.makedirs(path, 0o755, exist_ok=True)
        os.chmod(path, os.stat(path).st_mode | 0o755)
