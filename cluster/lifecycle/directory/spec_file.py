"""`cluster.json`: a cluster's spec and the format version of its directory.

The version is incremented when an older raykube can no longer read the directory. A directory
without a version has format 1.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from actors import state_files
from actors.state_files import DamagedFile
from actors.version import VERSION
from cluster.compose import HOME, ClusterSpec, copies
from cluster.compose.cluster_spec import FORMAT_3_FIELDS
from cluster.lifecycle.errors import LifecycleError, SpecLost

FORMAT = 3
"""The newest format that this version reads and writes."""


def write(cluster: ClusterSpec) -> None:
    fields = cluster.to_dict()
    # A cluster without the newer settings keeps format 2, and so can be rolled back.
    needed = 2 if fields.keys().isdisjoint(FORMAT_3_FIELDS) else FORMAT
    about = {"format": needed, "written_by": VERSION}
    state_files.write_record(Path(cluster.folder, copies.SPEC), about | fields)


def saved_folder(folder: Path) -> str:
    """Return the path that the directory had when its cluster last started."""
    return str(_read_fields(folder)["folder"])


def read(folder: Path) -> ClusterSpec:
    """Read the saved spec, with its path set to the directory's current location.

    Raises FileNotFoundError, or LifecycleError if the file is damaged or needs a newer raykube.
    """
    saved = _read_fields(folder)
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


def _read_fields(folder: Path) -> dict[str, Any]:
    try:
        fields = copies.read_spec(str(folder))
    except DamagedFile as error:
        raise SpecLost(str(error), hint="the directory was not changed") from None
    if fields is not None:
        return fields
    if is_missing(folder):
        hint = "put back a copy of the file, or run `raykube up --name OTHER --restore BACKUP`"
        raise SpecLost(f"{folder / copies.SPEC} is missing", hint=hint)
    raise FileNotFoundError(folder / copies.SPEC)


def is_missing(folder: Path) -> bool:
    """Return whether a directory lacks its spec, but has files that only accompany a spec."""
    if copies.is_primary(str(folder)) or copies.has_replica(str(folder)):
        return False
    # A former supervisor's host keeps the list of members, but gives up its kubeconfig.
    is_demoted = os.path.exists(folder / HOME) and not os.path.exists(folder / "kubeconfig")
    return state_files.has_record(folder / "store-members") and not is_demoted
