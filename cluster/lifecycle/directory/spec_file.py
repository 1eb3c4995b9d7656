"""`cluster.json`: a cluster's spec and the format version of its directory.

The version is incremented when an older raykube can no longer read the directory. A directory
without a version has format 1.
"""

from __future__ import annotations

import json
from pathlib import Path

from actors import files
from actors.version import VERSION
from cluster.compose import ClusterSpec
from cluster.lifecycle.errors import LifecycleError

FORMAT = 2
"""The format that this version writes, and the newest that it reads."""
_NAME = "cluster.json"


def write(cluster: ClusterSpec) -> None:
    about = {"format": FORMAT, "written_by": VERSION}
    files.replace_json(Path(cluster.folder, _NAME), about | cluster.to_dict())


def saved_folder(folder: Path) -> str:
    """Return the path that the directory had when its cluster last started."""
    return str(json.loads((folder / _NAME).read_text())["folder"])


def read(folder: Path) -> ClusterSpec:
    """Read the saved spec, with its path set to the directory's current location.

    Raises FileNotFoundError, or LifecycleError if the file is damaged or needs a newer raykube.
    """
    try:
        saved = {**json.loads((folder / _NAME).read_text())}
    except (ValueError, TypeError) as error:
        hint = "put back a copy of the file; the directory was not changed"
        raise LifecycleError(f"{folder / _NAME} is damaged: {error}", hint=hint) from None
    found, writer = saved.pop("format", 1), saved.pop("written_by", "0.1.0")
    try:
        if found > FORMAT:
            raise TypeError(f"format {found}")
        return ClusterSpec.from_dict(saved | {"folder": str(folder)})
    except TypeError as error:
        raise LifecycleError(
            f"{folder} was written by raykube {writer} and cannot be read by this one, "
            f"raykube {VERSION} (format {FORMAT}): {error}",
            hint=f"install raykube {writer} or newer; the directory was not changed",
        ) from None
