"""The files of a private Ray head."""

import fcntl
import json
import os
import shutil
import subprocess

import pytest

from actors import process_files
from actors.hosts import ray_head
from actors.hosts.ray_head import RayHead


def test_the_files_of_the_head_are_protected_from_temp_cleaners(tmp_path):
    files = tmp_path / "session"
    files.mkdir()
    ray_head.hold_files(str(tmp_path))
    ray_head.save(RayHead(str(tmp_path), "127.0.0.1:1", 1, str(files)))
    descriptor = os.open(files, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)  # as systemd-tmpfiles does
    fcntl.flock(descriptor, fcntl.LOCK_UN)
    ray_head.hold_files(str(tmp_path))
    with pytest.raises(BlockingIOError):
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    os.close(descriptor)


def test_a_head_recorded_without_a_private_parent_is_cleaned_up(tmp_path):
    """Earlier versions gave Ray the recorded directory itself. Its parent is not ours to delete."""
    files = tmp_path / "tmp" / "raykube-0a1b2c3d"
    (files / "session_1" / "sockets").mkdir(parents=True)
    record = {"folder": str(tmp_path), "address": "127.0.0.1:1", "session_id": -2}
    (tmp_path / "ray.json").write_text(json.dumps(record | {"temp_folder": str(files)}))
    ray_head.end(ray_head.load(str(tmp_path)))
    assert list(tmp_path.rglob("*")) == [tmp_path / "tmp"]


@pytest.mark.parametrize("name", ["обучение", "a) Z 1 (b\n"])
def test_the_processes_of_a_head_are_found_whatever_their_names(tmp_path, name):
    """Linux cuts the first name in the middle of a character."""
    program = tmp_path / name
    program.symlink_to(shutil.which("sh"))
    command = ["sh", "-c", "echo; read line", os.fsdecode(b"\xff")]
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "start_new_session": True}
    environment = {ray_head.MARKER: str(tmp_path)}
    with subprocess.Popen(command, executable=program, env=environment, **options) as process:
        process.stdout.readline()
        assert ray_head.processes(RayHead(str(tmp_path), "", process.pid, "")) == [process.pid]
        assert process_files.command(process.pid) == command
