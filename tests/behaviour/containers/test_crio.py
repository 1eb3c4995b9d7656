"""The guestbook on a whole cluster whose containers run in a real CRI-O."""

from __future__ import annotations

import asyncio
import os
import sys
import sysconfig
import urllib.request
from pathlib import Path

import crio
import image_archives
import pytest
from patience import eventually, output_with, seconds, timeout
from server_images import Layer

from raykube.testing import full_cluster

GUESTBOOK = Path(__file__).parents[3] / "examples/guestbook/guestbook.yaml"
PYTHON = "raykube.test/python:3"

pytestmark = [pytest.mark.cluster, pytest.mark.needs("cluster", "cri-o")]


def python_image(path: Path) -> Path:
    """Build an image with busybox and as much of this Python as the guestbook needs."""
    files, library = Layer(), Path(sysconfig.get_path("stdlib"))
    program = os.path.realpath(sys.executable)
    for binary in (program, *library.glob("lib-dynload/*.so")):
        files.program(binary)
    files.link("/bin/python3", program)
    for source in (*library.glob("*.py"), *library.glob("*/*.py")):
        if source.parent.name != "test":
            files.add(str(source), source.read_bytes())
    base = image_archives.layer(image_archives.busybox_files(), applets=True)
    return image_archives.archive(path, [PYTHON], [base, files.packed()])


def test_the_guestbook_runs_with_exec_logs_and_a_rolling_update(tmp_path: Path) -> None:
    def page(form: bytes | None = None) -> str:
        address = kube.get("service", "guestbook")["spec"]["clusterIP"]
        try:
            with urllib.request.urlopen(f"http://{address}:8080/", form, seconds()) as response:
                return str(response.read().decode())
        except OSError as error:
            return str(error)

    with (
        crio.started() as daemon,
        full_cluster(
            "--members=1", "--nodes=2", "--runtime=cri", f"--runtime-endpoint={daemon.endpoint}"
        ) as kube,
    ):
        asyncio.run(daemon.load(PYTHON, python_image(tmp_path / "python.tar")))
        kube.apply(GUESTBOOK.read_text().replace("raykube.dev/host-files", PYTHON))
        for name in ("guestbook-backend", "guestbook"):
            kube.wait_ready("deployment", name, timeout_s=seconds())
        for pod in kube.list("pods"):
            assert pod["status"]["containerStatuses"][0]["containerID"].startswith("cri-o://")
        output_with(page, "Guestbook on raykube")
        assert "<li>hello</li>" in page(b"entry=hello")
        backend = "deployment/guestbook-backend"
        output_with(lambda: kube.kubectl("logs", backend), "POST / 201")
        assert kube.kubectl("exec", backend, "--", "cat", "/etc/guestbook/token") == "let-me-write"

        before = daemon.running()
        kube.kubectl("set", "env", "deployment/guestbook", "TITLE=Updated")
        kube.kubectl("rollout", "status", "deployment/guestbook", timeout())
        output_with(page, "<h1>Updated</h1>", "<li>hello</li>")
        eventually(lambda: len(before & daemon.running()) == 1)  # Only the backend remains.
