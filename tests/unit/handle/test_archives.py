"""A downloaded directory stays inside its destination."""

from __future__ import annotations

import io
import os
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


def test_no_chain_of_links_leads_out_of_the_copy(tmp_path: Path) -> None:
    targets = {"sub/top": "..", "out": "sub/top/..", "sub/top/up": "..", "absolute": "/"}
    links = [{"name": name, "type": tarfile.SYMTYPE, "linkname": targets[name]} for name in targets]
    with pytest.warns(UserWarning, match="skipped 3"):
        archives.unpack(archive(*links), tmp_path)
    assert [each.name for each in tmp_path.iterdir()] == ["sub"]
    assert (tmp_path / "sub/top").resolve() == tmp_path


def test_files_that_change_during_the_copy_do_not_damage_the_others(tmp_path: Path) -> None:
    source = tmp_path / "source"
    source.mkdir()
    for name in ("grows", "shrinks", "vanishes", "whole"):
        (source / name).write_text("1234")
        os.utime(source / name, (0, 0))

    class Disturbing(io.BytesIO):
        def write(self, data: bytes) -> int:
            if data.startswith(b"grows"):
                (source / "grows").write_text("12345678")
                (source / "vanishes").unlink()
            if data.startswith(b"shrinks"):
                (source / "shrinks").write_text("12")
            return super().write(data)

    file = Disturbing()
    with pytest.warns(UserWarning, match="'grows' changed during the copy, and 2 more"):
        archives.pack(source, file)
    archives.unpack(io.BytesIO(file.getvalue()), tmp_path / "copy")
    copied = {each.name: each.read_text() for each in (tmp_path / "copy").iterdir()}
    assert copied == {"grows": "1234", "shrinks": "12\0\0", "whole": "1234"}


def test_a_loop_of_followed_links_is_an_error(tmp_path: Path) -> None:
    (tmp_path / "self").symlink_to(".")
    with pytest.raises(OSError, match="its own parent"):
        archives.pack(tmp_path, io.BytesIO(), follow_links=True)
