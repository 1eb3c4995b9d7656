"""Updates the paths in pod records after a cluster directory has moved."""

from __future__ import annotations

import json
from pathlib import Path

from actors import files
from cluster.cli.directory import spec_file
from cluster.compose import ClusterSpec

_RECORDS = ("nodes/*/pods/*/mounted/*.json", "nodes/*/pods/*/containers/*/*/spec.json")


def follow(cluster: ClusterSpec) -> None:
    """Rewrite the paths in pod records to point to the current cluster directory."""
    former = spec_file.saved_folder(Path(cluster.folder))
    if former == cluster.folder:
        return
    for pattern in _RECORDS:
        for path in Path(cluster.folder).glob(pattern):
            record = json.loads(path.read_text())
            files.replace_json(path, _moved(record, former, cluster.folder))


def _moved(value: object, former: str, now: str) -> object:
    if isinstance(value, dict):
        return {key: _moved(each, former, now) for key, each in value.items()}
    if isinstance(value, list):
        return [_moved(each, former, now) for each in value]
    is_below = isinstance(value, str) and (value + "/").startswith(former + "/")
    return now + str(value)[len(former) :] if is_below else value
