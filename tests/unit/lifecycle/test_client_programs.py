"""`raykube kubectl` and `raykube helm`, with mirrors on loopback."""

from __future__ import annotations

import hashlib
import io
import json
import os
import subprocess
import sys
import tarfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from patience import seconds

from cluster.lifecycle.clients import downloads, programs
from cluster.lifecycle.errors import InvalidRequest, LifecycleError
from cluster.lifecycle.progress import Event, Progress

ARCHITECTURES = {"x86_64": ("amd64", "linux-64"), "aarch64": ("arm64", "linux-aarch64")}
ARCHITECTURE, CONDA_PLATFORM = ARCHITECTURES[os.uname().machine]
KUBECTL = f"release/v1.36.2/bin/linux/{ARCHITECTURE}/kubectl"


def script(version: str) -> bytes:
    return f"#!/bin/sh\necho {version}\n".encode()


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o755)


def publish(path: Path, content: bytes) -> None:
    write(path, content)
    Path(f"{path}.sha256").write_text(hashlib.sha256(content).hexdigest())


def archive(name: str, content: bytes, compression: str) -> bytes:
    buffer, member = io.BytesIO(), tarfile.TarInfo(name)
    member.size = len(content)
    with tarfile.open(fileobj=buffer, mode=f"w:{compression}") as tar:
        tar.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


def publish_channel(site: Path, *versions: str) -> None:
    packages = {}
    for version in versions:
        name = f"kubernetes-client-{version}-0.tar.bz2"
        content = archive("bin/kubectl", script(f"v{version}"), "bz2")
        write(site / CONDA_PLATFORM / name, content)
        packages[name] = {
            "name": "kubernetes-client",
            "version": version,
            "build": "0",
            "build_number": 0,
            "sha256": hashlib.sha256(content).hexdigest(),
        }
    (site / CONDA_PLATFORM / "repodata.json").write_text(json.dumps({"packages": packages}))


@pytest.fixture(autouse=True)
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Serve the layout that Kubernetes' installation guide and Helm's get-helm-3 script use."""
    root = tmp_path / "site"
    write(root / "release/stable-1.36.txt", b"v1.36.2")
    publish(root / KUBECTL, script("v1.36.2"))
    write(root / "helm3-latest-version", b"v3.20.1\n")
    helm = archive(f"linux-{ARCHITECTURE}/helm", script("v3.20.1"), "gz")
    publish(root / f"helm-v3.20.1-linux-{ARCHITECTURE}.tar.gz", helm)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "my data"))
    monkeypatch.setenv("RAYKUBE_CLIENT_SOURCES", "upstream")
    for variable in ("no_proxy", "NO_PROXY"):
        monkeypatch.setenv(variable, "127.0.0.1")
    handler = partial(SimpleHTTPRequestHandler, directory=root)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        for name in ("KUBECTL", "HELM", "CONDA_FORGE"):
            monkeypatch.setenv(f"RAYKUBE_{name}_MIRROR", f"http://127.0.0.1:{server.server_port}/")
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield root
        server.shutdown()


def test_the_users_program_gets_all_arguments_and_sets_the_exit_code(tmp_path: Path) -> None:
    write(tmp_path / "bin/kubectl", b'#!/bin/sh\nprintf "%s\\n" "$@"; exit 7\n')
    write(programs.directory() / "kubectl", script("private"))
    arguments = ["--help", "exec", "--name", "a b", "--", "-h"]
    command = [sys.executable, "-m", "raykube", "kubectl", *arguments]
    result = subprocess.run(command, capture_output=True, text=True, timeout=seconds())
    assert (result.stdout.splitlines(), result.returncode) == (arguments, 7)


def test_a_wrapper_around_the_command_does_not_call_itself(tmp_path: Path) -> None:
    write(tmp_path / "bin/kubectl", b'#!/bin/sh\nexec raykube kubectl "$@"\n')
    assert programs.find("kubectl") is None


@pytest.mark.parametrize(("name", "version"), [("kubectl", "v1.36.2"), ("helm", "v3.20.1")])
def test_concurrent_callers_download_a_missing_program_once(name: str, version: str) -> None:
    events: list[Event] = []
    with ThreadPoolExecutor() as pool:
        (path,) = set(pool.map(lambda _: programs.obtain(name, Progress(events.append)), range(3)))
    assert path.read_bytes() == script(version)
    assert [event.kind for event in events] == ["started", "finished"]
    assert list(programs.directory().iterdir()) == [path]


def test_an_arm_host_gets_an_arm_program(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    arm = os.uname_result((*os.uname()[:4], "aarch64"))
    monkeypatch.setattr(os, "uname", lambda: arm)
    monkeypatch.setenv("RAYKUBE_CLIENT_SOURCES", "pypi, upstream")
    publish(site / "release/v1.36.2/bin/linux/arm64/kubectl", script("v1.36.2 arm"))
    assert programs.obtain("kubectl", Progress()).read_bytes() == script("v1.36.2 arm")


@pytest.mark.parametrize(
    ("path", "content", "cause"),
    [
        (KUBECTL, script("v1.36.2 damaged"), "SHA-256 checksum"),
        (f"{KUBECTL}.sha256", b"<html>Log in", "unexpected response"),
        ("release/stable-1.36.txt", b"v1.36.3", "404"),
        ("release/stable-1.36.txt", b"v1.36.2".ljust(2000), "larger than"),
    ],
    ids=["damaged", "login page", "missing", "oversized"],
)
def test_a_bad_response_installs_nothing(site: Path, path: str, content: bytes, cause: str) -> None:
    write(site / path, content)
    with pytest.raises(LifecycleError, match=cause):
        programs.obtain("kubectl", Progress())
    assert list(programs.directory().iterdir()) == []


def test_a_program_that_cannot_run_here_is_not_installed(site: Path) -> None:
    publish(site / KUBECTL, b"\x7fELF")
    with pytest.raises(LifecycleError, match="Exec format error"):
        programs.obtain("kubectl", Progress())


def test_a_download_has_a_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(downloads, "TIMEOUT_S", 0)
    with pytest.raises(LifecycleError, match="took more than"):
        programs.obtain("kubectl", Progress())


@pytest.mark.parametrize(
    ("versions", "expected", "is_skewed"),
    [(["1.36.9", "1.36.10", "1.37.0"], "v1.36.10", False), (["1.34.3", "1.38.0"], "v1.34.3", True)],
)
def test_conda_forge_is_the_fallback(
    site: Path, monkeypatch: pytest.MonkeyPatch, versions: list[str], expected: str, is_skewed: bool
) -> None:
    monkeypatch.setenv("RAYKUBE_CLIENT_SOURCES", "upstream,conda-forge")
    (site / KUBECTL).unlink()
    publish_channel(site, *versions)
    events: list[Event] = []
    assert programs.obtain("kubectl", Progress(events.append)).read_bytes() == script(expected)
    warnings = " ".join(event.text for event in events if event.kind == "warning")
    assert "failed to download kubectl from upstream" in warnings
    assert ("more than one minor version" in warnings) == is_skewed


def test_a_damaged_conda_package_is_rejected(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAYKUBE_CLIENT_SOURCES", "conda-forge")
    publish_channel(site, "1.36.0")
    write(next(site.glob("*/*.tar.bz2")), archive("bin/kubectl", script("v1.36.1"), "bz2"))
    with pytest.raises(LifecycleError, match="SHA-256 checksum"):
        programs.obtain("kubectl", Progress())


def test_an_unknown_source_is_a_usage_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAYKUBE_CLIENT_SOURCES", "upstream,conda")
    with pytest.raises(InvalidRequest, match="unknown source 'conda'"):
        programs.obtain("kubectl", Progress())
