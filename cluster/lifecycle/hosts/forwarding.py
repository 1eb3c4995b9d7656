"""Runs this command on another host of the Ray cluster, with its input and output files."""

from __future__ import annotations

import os
import selectors
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from actors.errors import ActorError
from actors.placement import Machine
from cluster.lifecycle import timeouts
from cluster.lifecycle.errors import LifecycleError

FORWARDED = "RAYKUBE_FORWARDED"
"""In the environment of a forwarded command, which must not be forwarded again."""
OPTION = "--ray-address"
HEARTBEAT_S, SILENCE_S = 2.0, 60.0
CHUNK_BYTES = 4 << 20
EXIT, STDOUT, STDERR = 0, 1, 2
_OF_WORKERS = ("RAY_JOB_ID", "RAY_RAYLET_PID", "RAY_NODE_ID", "RAY_SESSION_DIR")
"""Ray sets these for its workers. A program that joins Ray as a driver must not inherit them."""
Message = tuple[int | str, bytes]
"""EXIT with the exit code, STDOUT or STDERR with output, or a file's name with its next chunk."""


def forward(
    host: Machine, folder: str, paths: Mapping[str, bool], keeps_address: bool, program: str
) -> int:
    """Run this command on another host, and return its exit code. Raises LifecycleError.

    This process must be connected to Ray. `paths` maps each file on the command line to whether the
    command reads it. `program` is the module that parses the command line.
    """
    from actors.hosts import ray as ray_host

    names = remote_names(paths)
    words = renamed(sys.argv[1:] if keeps_address else without_option(sys.argv[1:]), names)
    inputs = {names[path]: Path(path).read_bytes() for path, is_read in paths.items() if is_read}
    outputs = {names[path]: path for path, is_read in paths.items() if not is_read}
    messages = ray_host.follow(host, f"{__name__}:run", folder, words, inputs, program)
    try:
        return receive(timeouts.each_within(SILENCE_S, "waiting for output", messages), outputs)
    except ActorError as error:
        text = f"lost the command on {host.address}, and its outcome is unknown: {error}"
        raise LifecycleError(text, hint="see `raykube status`, then try again") from error


def receive(messages: Iterator[Message], outputs: Mapping[str, str]) -> int:
    """Print a remote command's output, write its output files, and return its exit code."""
    parts: dict[str, Path] = {}
    try:
        for kind, data in messages:
            if kind == EXIT:
                for target, part in parts.items():
                    part.replace(target)
                return int(data)
            if isinstance(kind, int):
                stream = sys.stdout if kind == STDOUT else sys.stderr
                stream.buffer.write(data)
                stream.flush()
            elif target := _local_path(kind, outputs):
                part = parts.setdefault(target, Path(f"{target}.{os.getpid()}.part"))
                with open(part, "ab", opener=lambda path, flags: os.open(path, flags, 0o600)) as to:
                    to.write(data)
    finally:
        for part in parts.values():
            part.unlink(missing_ok=True)
    raise ActorError("it stopped without an exit code")


def _local_path(name: str, outputs: Mapping[str, str]) -> str:
    """Return the local path for a remote output file.

    This also maps companion files whose names add a suffix, such as the keys of a backup.
    """
    stem = max((each for each in outputs if name.startswith(each)), key=len, default=None)
    return "" if stem is None or "/" in name else outputs[stem] + name[len(stem) :]


def remote_names(paths: Mapping[str, bool]) -> dict[str, str]:
    """Map each local path to a unique file name for its copy on the remote host."""
    names: dict[str, str] = {}
    for index, path in enumerate(paths):
        name = os.path.basename(path)
        names[path] = f"{index}-{name}" if name in names.values() else name
    return names


def renamed(words: Sequence[str], names: Mapping[str, str]) -> list[str]:
    def rename(word: str) -> str:
        option, _, value = word.partition("=")
        is_option = option.startswith("--") and value in names
        return f"{option}={names[value]}" if is_option else names.get(word, word)

    return [rename(word) for word in words]


def without_option(words: Sequence[str]) -> list[str]:
    """Remove --ray-address from a command line, because the remote host has the cluster
    directory.
    """
    kept: list[str] = []
    given = iter(words)
    for word in given:
        if word == OPTION:
            next(given, None)
        elif not word.startswith(f"{OPTION}="):
            kept.append(word)
    return kept


def run(
    folder: str, words: Sequence[str], inputs: Mapping[str, bytes], program: str
) -> Iterator[Message]:
    """Run a forwarded command in a subprocess, which is terminated if this Ray worker dies."""
    from cluster.engine.system import linux

    own = {"RAYKUBE_HOME": str(Path(folder).parent), "RAYKUBE_NAME": Path(folder).name}
    inherited = {name: value for name, value in os.environ.items() if name not in _OF_WORKERS}
    with tempfile.TemporaryDirectory(prefix="raykube-") as directory:
        for name, content in inputs.items():
            Path(directory, name).write_bytes(content)
        with subprocess.Popen(
            [sys.executable, "-P", "-m", program, *words],
            env=inherited | own | {FORWARDED: "1"},
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            preexec_fn=lambda: linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGTERM),
        ) as process:
            try:
                yield from _output(process)
            except BaseException:
                process.terminate()
                raise
        for path in sorted(Path(directory).iterdir()):
            if path.is_file() and path.name not in inputs:
                yield from _chunks(path)
    yield EXIT, str(process.returncode).encode()


def _chunks(path: Path) -> Iterator[Message]:
    with path.open("rb") as file:
        while chunk := file.read(CHUNK_BYTES):
            yield path.name, chunk


def _output(process: subprocess.Popen[bytes]) -> Iterator[Message]:
    """Yield the process's output. While there is none, yield empty chunks as a heartbeat."""
    streams: dict[int, Any] = {STDOUT: process.stdout, STDERR: process.stderr}
    with selectors.DefaultSelector() as waiting:
        for number, stream in streams.items():
            waiting.register(stream, selectors.EVENT_READ, number)
        while waiting.get_map():
            ready = waiting.select(HEARTBEAT_S)
            if not ready:
                yield STDOUT, b""
            for key, _ in ready:
                if text := os.read(key.fd, 1 << 16):
                    yield key.data, text
                else:
                    waiting.unregister(key.fileobj)
