"""A downloaded directory stays inside its destination."""

from __future__ import annotations

import io
import tarfile
from pathlib import Path

import pytest

from cluster.handle import archives


def archive(*members: dict[str, object]) -> io.BytesIO:
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as writer:
        for fields in members:
            member = tarfile.TarInfo()
            for name, value in fields.items():
                setattr(member, name, value)
            writer.addfile(member)
    return io.BytesIO(file.getvalue())


def test_a_path_outside_the_destination_is_refused(tmp_path: Path) -> None:
    for name in ("../outside", f"{tmp_path}/outside"):
        with pytest.raises(OSError, match="which is outside"):
            archives.unpack(archive({"name": name}), tmp_path / "copy")
    assert not (tmp_path / "outside").exists()


def test_symbolic_links_and_special_modes_are_dropped(tmp_path: Path) -> None:
    symbolic = {"name": "up", "type": tarfile.SYMTYPE, "linkname": ".."}
    hard = {"name": "same", "type": tarfile.LNKTYPE, "linkname": "up/a"}
    with pytest.warns(UserWarning, match="such as up"):
        archives.unpack(archive(symbolic, {"name": "up/a", "mode": 0o4777}, hard), tmp_path / "c")
    assert (tmp_path / "c/up/a").stat().st_mode & 0o7777 == 0o755
    assert (tmp_path / "c/same").is_file()
    assert not (tmp_path / "a").exists()
