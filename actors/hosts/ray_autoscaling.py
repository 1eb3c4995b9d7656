"""Finds out whether a Ray cluster has an autoscaler that stops idle hosts.

Ray has no call for this, because every head runs an autoscaler, if only a read-only one.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from actors import process_files

_OPTION = "--autoscaling-config="


def is_enabled_on_head() -> bool:
    """Inspect the head's processes. This must run in a Ray worker on the head."""
    from actors.hosts import ray_cluster

    # KubeRay turns the head's own autoscaler off if it runs one in a second container.
    if "--no-monitor" in os.environ.get("KUBERAY_GEN_RAY_START_CMD", ""):
        return True
    own_head = f"--gcs-address={ray_cluster.head_address()}"
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, yaml.YAMLError):
            words = process_files.command(process.name)
            for word in words if own_head in words else ():
                if word.startswith(_OPTION):
                    path = process / "cwd" / os.path.expanduser(word.removeprefix(_OPTION))
                    return can_shrink(yaml.safe_load(path.read_bytes()) or {})
    return False


def can_shrink(config: Mapping[str, Any]) -> bool:
    """Return whether an autoscaler's config allows more workers than it requires."""
    types, limit = config.get("available_node_types") or {}, config.get("max_workers", 2)
    required = sum(each.get("min_workers", 0) for each in types.values())
    allowed = sum(
        each.get("max_workers", 0 if name == config.get("head_node_type") else limit)
        for name, each in types.items()
    )
    return bool(min(allowed, limit) > required)
