"""Metrics that each component has, as upstream's do: of its process, and which release it is."""

from __future__ import annotations

import platform
from collections.abc import Iterator

from actors import process_metrics
from cluster.machinery.release import GIT_VERSION, MAJOR, MINOR


def lines() -> Iterator[str]:
    """Prometheus text. Components that share a process tell the same of it."""
    build = {"git_version": GIT_VERSION, "major": MAJOR, "minor": MINOR}
    build["platform"] = f"linux/{platform.machine()}"
    labels = ",".join(f'{name}="{value}"' for name, value in build.items())
    yield "# TYPE kubernetes_build_info gauge"
    yield f"kubernetes_build_info{{{labels}}} 1"
    yield from process_metrics.lines()
