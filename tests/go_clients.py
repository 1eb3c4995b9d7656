"""The environment for short runs of kubectl, helm and etcdctl."""

from __future__ import annotations

import os


def environment() -> dict[str, str]:
    """Return this process's environment, with Go's garbage collection deferred to save CPU time."""
    return {**os.environ, "GOGC": "off", "GOMEMLIMIT": "512MiB"}
