"""The process and build metrics that every component exposes, as upstream's components do."""

from __future__ import annotations

import platform
from collections.abc import Iterator

from actors import process_metrics, prometheus
from cluster.machinery.release import GIT_VERSION, MAJOR, MINOR


def lines() -> Iterator[str]:
    """Yield Prometheus text. Components in the same process report the same values."""
    build = {"git_version": GIT_VERSION, "major": MAJOR, "minor": MINOR}
    build["platform"] = f"linux/{platform.machine()}"
    yield from prometheus.family("kubernetes_build_info", "gauge", [(build, 1)])
    yield from process_metrics.lines()
