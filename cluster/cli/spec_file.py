"""`cluster.json`: a cluster's specification, and the format of its folder.

The format's number grows when an older raykube could no longer read the folder. Folders without a
number have format 1.
"""

from __future__ import annotations

import json
from pathlib import Path

from actors import files
from actors.version import VERSION
from cluster.cli.errors import CommandError
from cluster.compose import ClusterSpec

FORMAT = 1
"""The format that this version writes, and the newest that it reads."""
_NAME = "cluster.json"


def write(cluster: ClusterSpec) -> None:
    about = {"format": FORMAT, "written_by": VERSION}
    files.replace_json(Path(cluster.folder, _NAME), about | cluster.to_dict())


def saved_folder(folder: Path) -> str:
    """Where the folder was when its cluster last started."""
    return str(json.loads((folder / _NAME).read_text())["folder"])


def read(folder: Path) -> ClusterSpec:
    """The specification as it was saved, at the place where the folder is now.

    Raises FileNotFoundError, and CommandError for a folder that only a newer raykube can read.
    """
    saved = json.loads((folder / _NAME).read_text())
    found, writer = saved.pop("format", 1), saved.pop("written_by", "0.1.0")
    try:
        if found > FORMAT:
            raise TypeError(f"format {found}")
        return ClusterSpec.from_dict(saved | {"folder": str(folder)})
    except TypeError as error:
        raise CommandError(
            f"{folder} was written by raykube {writer} and cannot be read by this one, "
            f"raykube {VERSION} (format {FORMAT}): {error}",
            hint=f"install raykube {writer} or newer; nothing in the folder was changed",
        ) from None
