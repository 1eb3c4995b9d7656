"""Packs and unpacks the directories that are copied to and from containers."""

from __future__ import annotations

import contextlib
import os
import shutil
import tarfile
import warnings
from functools import partial
from pathlib import Path
from typing import IO

from cluster.engine.system import tree_archives

_FOLLOW = "pass follow_links=True to copy the targets of links"


def pack(directory: Path, file: IO[bytes], *, follow_links: bool = False) -> None:
    """Write a directory's archive, and warn about each part that will not arrive whole.

    By default, links are not followed, because one in a stranger's files could name a secret.
    """
    notes: list[str] = []
    tree_archives.pack(str(directory), file, notes.append, follows_links=follow_links)
    if notes:
        others = f", and {len(notes) - 1} more" if notes[1:] else ""
        warnings.warn(f"while copying {directory}: {notes[0]}{others}", stacklevel=1)
    file.seek(0)
    with tarfile.open(fileobj=file, mode="r:") as archive:
        links = [each for each in archive if each.issym()]
    outside = [each.name for each in links if not _stays_inside(Path(each.name), each.linkname)]
    if outside:
        text = f"{len(outside)} symbolic links lead out of {directory}, such as {outside[0]}"
        remedy = "their targets do not exist" if follow_links else _FOLLOW
        warnings.warn(f"{text}, and may dangle in the container: {remedy}", stacklevel=1)


def unpack(file: IO[bytes], directory: Path) -> None:
    """Extract an untrusted archive. Raises OSError.

    Special files, and links that lead out of the directory, are skipped with a warning.
    """
    directory = directory.resolve()
    directory.mkdir(parents=True, exist_ok=True)
    try:
        with tarfile.open(fileobj=file, mode="r:") as archive:
            skipped = [each.name for each in archive if not _extract(archive, each, directory)]
    except (tarfile.TarError, KeyError) as error:
        raise OSError(f"the container sent an invalid archive: {error}") from error
    if skipped:
        text = f"skipped {len(skipped)} special files or symbolic links that lead out of the copy"
        warnings.warn(f"{text}, such as {skipped[0]}: {_FOLLOW}", stacklevel=1)


def _extract(archive: tarfile.TarFile, member: tarfile.TarInfo, directory: Path) -> bool:
    requested = directory / member.name
    # The last component is replaced and not followed, because an earlier copy may have a link.
    path = Path(os.path.realpath(requested.parent), requested.name)
    if path.name == ".." or not path.is_relative_to(directory):
        raise OSError(f"the container sent {member.name}, which is outside {directory}")
    if member.isdir():
        # The owner must be able to write the directory's entries, now and in a later download.
        path.mkdir(member.mode & 0o755 | 0o700, parents=True, exist_ok=True)
        return True
    source = archive.extractfile(member) if member.isfile() or member.islnk() else None
    is_safe_link = member.issym() and _stays_inside(path.relative_to(directory), member.linkname)
    if source is None and not is_safe_link:
        return False
    if not Path(os.path.realpath(path)).is_relative_to(directory):  # The user has made this link.
        raise OSError(f"the container sent {member.name}, which is outside {directory}")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # An earlier copy may be read-only.
    if source is None:
        path.symlink_to(member.linkname)
        return True
    write_file(source, path, member.mode, member.mtime)
    return True


def write_file(source: IO[bytes], path: Path, mode: int, mtime_s: float) -> None:
    """Write a file with its untrusted mode and modification time, as far as they can be set."""
    mode = mode & 0o755 | 0o400
    with contextlib.suppress(FileNotFoundError, PermissionError):  # It may be another user's file.
        # An earlier copy may be read-only, and must not become available to more users.
        path.chmod(mode & (path.stat().st_mode | 0o700) | 0o200)
    with open(path, "wb", opener=partial(os.open, mode=mode)) as target:
        shutil.copyfileobj(source, target)
    with contextlib.suppress(PermissionError, OverflowError, ValueError):
        os.utime(path, (mtime_s, mtime_s))


def _stays_inside(link: Path, target: str) -> bool:
    """Return whether a link stays in the directory to which its own path is relative."""
    parts = Path(target).parts
    levels_up = parts.count("..")
    # After a name, ".." could leave through another link, so it may appear only at the start.
    climbs_first = ".." not in parts[levels_up:]
    return not os.path.isabs(target) and climbs_first and levels_up < len(link.parts)
