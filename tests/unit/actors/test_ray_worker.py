"""How a worker of a private head finds the zygote to fork from."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from patience import eventually

from actors.hosts import ray_worker


class Zygote:
    """A fake zygote that responds but forks nothing."""

    def __init__(self, path: Path) -> None:
        self.answer = ray_worker.DONE
        self.asked: list[list[str]] = []
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(path))
        self._listener.listen()
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def _serve(self) -> None:
        while True:
            connection, _ = self._listener.accept()
            with connection, connection.makefile("rb") as lines:
                if not (line := lines.readline()):
                    return
                self.asked.append(json.loads(line)["arguments"])
                connection.send(self.answer)

    def end(self) -> None:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(self._listener.getsockname())
        self._thread.join()
        self._listener.close()


@pytest.fixture
def early(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Zygote]:
    """Yield a zygote like one that a head starts before its raylet exists."""
    monkeypatch.setenv("RAY_JOB_ID", "01000000")
    monkeypatch.setenv("RAY_RAYLET_PID", "7")
    monkeypatch.chdir(tmp_path)  # Socket paths are limited in length.
    zygote = Zygote(Path(ray_worker.EARLY))
    yield zygote
    os.rename("zygote-7-01000000", ray_worker.EARLY)
    zygote.end()


def test_all_workers_of_a_job_are_forks_of_the_process_that_their_head_started(
    early: Zygote,
) -> None:
    ray_worker.launch(["--temp-dir=.", "first"])
    ray_worker.launch(["--temp-dir=.", "second"])
    assert early.asked == [["--temp-dir=.", "first"], ["--temp-dir=.", "second"]]


def test_a_worker_that_cannot_be_forked_becomes_an_ordinary_one(
    early: Zygote, monkeypatch: pytest.MonkeyPatch
) -> None:
    early.answer = ray_worker.REFUSED
    programs: list[list[str]] = []
    monkeypatch.setattr(os, "execv", lambda _path, command: programs.append(command))
    ray_worker.launch(["--temp-dir=.", "first"])
    assert programs[0][1:] == [ray_worker.worker_script(), "--temp-dir=.", "first"]


def test_the_early_zygote_listens_before_ray_has_created_its_directory(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    zygotes, start = [], subprocess.Popen

    def record(*arguments: Any, **options: Any) -> None:
        zygotes.append(start(*arguments, **options))

    monkeypatch.setattr(subprocess, "Popen", record)
    with tempfile.TemporaryDirectory(prefix="rk-") as parent:
        ray_worker.start_early([f"--temp-dir={parent}/ray"])
        with zygotes[0] as zygote:
            try:
                path = Path(parent, "ray", ray_worker.EARLY)
                eventually(lambda: path.is_socket() or zygote.poll() is not None)
                assert path.is_socket()
            finally:
                zygote.kill()
