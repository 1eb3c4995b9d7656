"""Packs and unpacks the directories that are copied to and from containers."""

from __future__ import annotations

import shutil
import tarfile
import warnings
from pathlib import Path
from typing import IO


def pack(directory: Path, file: IO[bytes]) -> None:
    with tarfile.open(fileobj=file, mode="w", format=tarfile.GNU_FORMAT) as archive:
        # An entry for the directory itself would change the mode of a destination such as /tmp.
        for path in sorted(directory.iterdir()):
            archive.add(path, path.name)


def unpack(file: IO[bytes], directory: Path) -> None:
    """Extract an untrusted archive's directories and files. Raises OSError.

    As in `kubectl cp`, symbolic links and special files are skipped with a warning.
    """
    directory = directory.resolve()
    try:
        with tarfile.open(fileobj=file, mode="r:") as archive:
            skipped = [each.name for each in archive if not _extract(archive, each, directory)]
    except (tarfile.TarError, KeyError) as error:
        raise OSError(f"the container sent an invalid archive: {error}") from error
    if skipped:
        text = f"skipped {len(skipped)} symbolic links or special files, such as {skipped[0]}"
        warnings.warn(text, stacklevel=1)


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, directory: Path) -> bool:
    source = archive.extractfile(member) if member.isfile() or member.islnk() else None
    if source is None and not member.isdir():
        return False
    path = (directory / member.name).resolve()
    if not path.is_relative_to(directory):
        raise OSError(f"the container sent {member.name}, which is outside {directory}")
    (path.parent if source else path).mkdir(parents=True, exist_ok=True)
    if source:
        path.unlink(missing_ok=True)  # An earlier copy may be read-only.
        with path.open("wb") as target:
            path.chmod(member.mode & 0o755)
            shutil.copyfileobj(source, target)
    return True
