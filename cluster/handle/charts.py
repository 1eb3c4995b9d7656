"""Installs Helm charts with the helm program, so that hooks and `lookup` work."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from cluster.handle.commands import run_client
from cluster.handle.manifests import read_objects
from cluster.machinery import config_files
from cluster.machinery.meta import Object


def is_chart(source: object) -> bool:
    if isinstance(source, Path):
        return source.suffix == ".tgz" or (source / "Chart.yaml").is_file()
    return isinstance(source, str) and source.startswith("oci://")


def install(
    kubeconfig: str, chart: object, release: str, namespace: str, values: Mapping[str, Any]
) -> tuple[str, list[Object]]:
    """Install or upgrade a release, and return its name and its objects. Raises CommandFailed."""
    location = str(chart.absolute() if isinstance(chart, Path) else chart)
    release = release or _name(location)
    target = f"--kubeconfig={kubeconfig}", f"--namespace={namespace}"
    options = "--install", "--reset-values", "--values=-"
    run_client("helm", "upgrade", *target, *options, release, location, stdin=json.dumps(values))
    return release, read_objects(run_client("helm", "get", "manifest", *target, release))


def render(chart: Path, release: str, namespace: str, values: Mapping[str, Any]) -> list[Object]:
    """Return a chart's objects and CRDs, without its hooks. Raises CommandFailed."""
    location = str(chart.absolute())
    options = f"--namespace={namespace}", "--include-crds", "--no-hooks", "--values=-"
    words = "template", *options, release or _name(location), location
    return read_objects(run_client("helm", *words, stdin=json.dumps(values)))


def _name(location: str) -> str:
    description = run_client("helm", "show", "chart", location)
    return str(config_files.parse(description.encode(), location)["name"])
