"""The loads of `bench_programs.py`, which run in its image: program_loads.py ROUNDS LOAD...

Each load prepares its files, and yields the step to measure. The output has a JSON line per load.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

Steps = Iterator[Callable[[], object]]
LIBRARY = "/usr/lib/python3.11"
POSTGRES = "/usr/lib/postgresql/15/bin"
MAKEFILE = """
all: enough fitblk gun gzappend gzjoin minigzip zpipe
CFLAGS = -O1 -w
LDLIBS = -lz
"""
NGINX = """
daemon off; pid nginx.pid; error_log stderr; events {}
http { access_log off; server { listen 8080; root /usr/share/nginx/html; } }
"""


def shell(script: str) -> None:
    done = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"`{script}` failed: {(done.stdout + done.stderr)[-500:]}")


@contextlib.contextmanager
def server(command: str, is_ready: Callable[[], bool]) -> Iterator[None]:
    with open("server.log", "wb") as log, subprocess.Popen(command.split(), stderr=log) as process:
        try:
            while not is_ready():
                if process.poll() is not None:
                    raise RuntimeError(f"`{command}` exited: {Path(log.name).read_text()[-500:]}")
                time.sleep(0.1)
            yield
        finally:
            process.terminate()


def stat() -> Steps:
    paths = glob.glob(f"{LIBRARY}/*.py") * 30
    yield lambda: [os.stat(path) for path in paths]


def read_files() -> Steps:
    """Find and read the source files of Python's library."""

    def read_all() -> None:
        for directory, _, names in os.walk(LIBRARY):
            for name in names:
                if name.endswith(".py"):
                    with open(f"{directory}/{name}", "rb") as file:
                        file.read()

    yield lambda: [read_all() for _ in range(3)]


def untar() -> Steps:
    shell("tar -cf files.tar -C /usr include")
    yield lambda: shell("tar -xf files.tar; rm -r include")


def processes() -> Steps:
    yield lambda: shell("for i in $(seq 100); do /bin/true; done")


def python_start() -> Steps:
    yield lambda: shell("python3 -c 'import argparse, asyncio, json, logging, ssl, unittest'")


def git_status() -> Steps:
    shell(f"cp -a {LIBRARY} /usr/include .; git init -q; git -c core.compression=0 add .")
    shell("git -c user.name=bench -c user.email=bench@localhost -c gc.auto=0 commit -qm files")
    yield lambda: shell("git status; git status; git status")


def pip_install() -> Steps:
    wheels = "/usr/share/python-wheels/setuptools*.whl /usr/share/python-wheels/wheel*.whl"
    yield lambda: shell(f"python3 -m pip install --no-index --target site {wheels}; rm -r site")


def pytest() -> Steps:
    yield lambda: shell("python3 -m pytest -q -p no:cacheprovider --pyargs toolz")


def make() -> Steps:
    shutil.copytree("/usr/src/zlib-examples", ".", dirs_exist_ok=True)
    Path("Makefile").write_text(MAKEFILE)
    yield lambda: shell("make -B -j2")


def pgbench() -> Steps:
    as_user = "setpriv --reuid=postgres --regid=postgres --clear-groups"
    shell(f"chown postgres .; {as_user} {POSTGRES}/initdb --no-sync --auth=trust data")
    client = "-h 127.0.0.1 -U postgres"
    is_ready = f"{POSTGRES}/pg_isready -q {client}".split()
    command = f"{as_user} {POSTGRES}/postgres -F -D data -k /tmp"
    with server(command, lambda: not subprocess.call(is_ready)):
        shell(f"{POSTGRES}/pgbench {client} --initialize postgres")
        yield lambda: shell(f"{POSTGRES}/pgbench {client} --client=2 --transactions=500 postgres")


def connections() -> Steps:
    """Open connections within one thread."""

    def connect(listener: socket.socket) -> None:
        with socket.create_connection(listener.getsockname()), listener.accept()[0]:
            pass

    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield lambda: [connect(listener) for _ in range(500)]


def http() -> Steps:
    def is_listening() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", 8080)) == 0

    Path("nginx.conf").write_text(NGINX)
    with server(f"nginx -p {os.getcwd()} -c nginx.conf", is_listening):
        yield lambda: shell("ab -q -n 1000 -c 2 http://127.0.0.1:8080/")


LOADS = {
    load.__name__.replace("_", "-"): contextlib.contextmanager(load)
    for load in (
        *(stat, read_files, untar, processes, python_start),
        *(git_status, pip_install, pytest, make, pgbench, http, connections),
    )
}


def measure(name: str, rounds: int) -> list[float]:
    durations_s = []
    with LOADS[name]() as step:
        for _ in range(1 + rounds):
            start_s = time.monotonic()
            step()
            durations_s.append(time.monotonic() - start_s)
    return durations_s[1:]  # The first round fills the caches.


def main(rounds: str, *names: str) -> None:
    for name in names:
        os.chdir(tempfile.mkdtemp())
        try:
            print(json.dumps({"load": name, "seconds": measure(name, int(rounds))}), flush=True)
        except (RuntimeError, OSError) as error:
            print(json.dumps({"load": name, "error": str(error)}), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
