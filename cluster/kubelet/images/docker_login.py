"""Reads the credentials that `docker login` has saved on the node's host, as upstream does."""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from pathlib import Path

from cluster.engine.images.names import Reference
from cluster.engine.interface.images import Credentials
from cluster.kubelet.images import credentials

log = logging.getLogger(__name__)


def config_paths(data_dir: str) -> list[Path]:
    docker = os.environ.get("DOCKER_CONFIG") or os.path.expanduser("~/.docker")
    return [Path(data_dir, "config.json"), Path(docker, "config.json")]


def find(paths: Sequence[Path], name: Reference) -> list[Credentials]:
    """Return the credentials for an image from the first readable file. This call blocks."""
    for path in paths:
        try:
            return credentials.of_docker_config(path.read_bytes(), name)
        except FileNotFoundError:
            continue
        except (OSError, ValueError, RecursionError) as error:
            log.warning("failed to read the registry credentials in %s: %s", path, error)
    return []
