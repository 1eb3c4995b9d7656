"""The kubelet's HTTPS server: who may talk to it, and logs while they are written."""

from __future__ import annotations

import asyncio
import json
import logging.handlers
import ssl
from collections.abc import Awaitable
from pathlib import Path
from typing import Any

import pytest
from patience import seconds

from actors import tls
from actors.seams import system_seams
from cluster.engine.interface.containers import Container
from cluster.kubelet.serving.server import KubeletServer, waiting_reason
from cluster.pki import Authority

HOST = "127.78.2.1"


class Pods:
    """One pod with one container that the test lets run."""

    def __init__(self, log: Path) -> None:
        self.running = True
        self.log = log

    def pod_objects(self) -> list[dict[str, Any]]:
        state = {} if self.running else {"waiting": {"reason": "CrashLoopBackOff"}}
        return [
            {
                "metadata": {"name": "p", "namespace": "ns", "uid": "u"},
                "spec": {"containers": [{"name": "main"}]},
                "status": {"containerStatuses": [{"name": "main", "state": state}]},
            }
        ]

    def container_attempts(self, namespace: str, pod: str, name: str) -> list[Container] | None:
        if (namespace, pod, name) != ("ns", "p", "main"):
            return None
        return [Container("u", "main", 0, "id", str(self.log), self.running)]


def files_of(folder: Path, name: str, authority: Authority, **more: Any) -> dict[str, str]:
    pair = authority.issue(name, **more)
    paths = {part: folder / f"{name}.{part}" for part in ("ca", "cert", "key")}
    paths["ca"].write_bytes(authority.pair.certificate)
    paths["cert"].write_bytes(pair.certificate)
    paths["key"].write_bytes(pair.key)
    return {part: str(path) for part, path in paths.items()}


class Rig:
    def __init__(self, folder: Path) -> None:
        authority = Authority.create("test-ca")
        self.writers: list[asyncio.StreamWriter] = []
        self.pods = Pods(folder / "0.log")
        self.pods.log.write_text("2026-01-01T00:00:01.0Z stdout F one\n")
        self.server = KubeletServer(system_seams(), self.pods)
        self.files = files_of(folder, "kubelet", authority, names=[HOST])
        self.client = tls.client_context(files_of(folder, "api", authority))
        stranger = Authority.create("other-ca")
        mixed = files_of(folder, "stranger", stranger) | {"ca": self.files["ca"]}
        self.stranger = tls.client_context(mixed)

    async def open(self, path: str, context: ssl.SSLContext) -> asyncio.StreamReader:
        reader, writer = await asyncio.open_connection(HOST, self.server.port, ssl=context)
        self.writers.append(writer)  # a dropped writer closes its connection
        writer.write(f"GET {path} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
        return reader

    async def get(self, path: str) -> tuple[int, bytes]:
        reader = await self.open(path, self.client)
        data = await reader.read()
        head, _, body = data.partition(b"\r\n\r\n")
        parts = []
        while body:
            size, _, rest = body.partition(b"\r\n")
            parts.append(rest[: int(size, 16)])
            body = rest[int(size, 16) + 2 :]
        return int(head.split()[1]), b"".join(parts)


def run(rig: Rig, test: Awaitable[None]) -> None:
    async def whole() -> None:
        await rig.server.start(HOST, 0, rig.files)
        try:
            await asyncio.wait_for(test, seconds())
        finally:
            for writer in rig.writers:
                writer.close()
            await rig.server.stop()

    asyncio.run(whole())


@pytest.fixture
def rig(tmp_path: Path) -> Rig:
    return Rig(tmp_path)


def test_fixed_paths_and_errors(rig: Rig) -> None:
    async def test() -> None:
        assert await rig.get("/healthz") == (200, b"ok")
        told = (await rig.get("/metrics/slis"))[1]
        assert b'kubernetes_healthcheck{name="ping",type="healthz"} 1' in told
        assert b'healthchecks_total{name="ping",status="success",type="healthz"} 2' in told
        assert json.loads((await rig.get("/pods"))[1])["items"][0]["metadata"]["name"] == "p"
        assert (await rig.get("/nothing"))[0] == 404
        logs = "/containerLogs/ns/p/main"
        assert await rig.get(logs) == (200, b"one\n")
        assert (await rig.get("/containerLogs/ns/p/other"))[0] == 404
        assert (await rig.get(f"{logs}?tailLines=-1"))[0] == 400
        assert (await rig.get(f"{logs}?tailLines=x"))[0] == 400
        status, text = await rig.get(f"{logs}?previous=true")
        assert (status, b"previous terminated container" in text) == (400, True)

    run(rig, test())


def test_a_certificate_from_another_ca_is_rejected(rig: Rig) -> None:
    async def asked_by_stranger() -> bytes:
        reader = await rig.open("/pods", rig.stranger)
        return await reader.read()

    async def test() -> None:
        try:
            answer = await asked_by_stranger()
        except (ssl.SSLError, ConnectionError):
            return
        assert answer == b""

    run(rig, test())


def test_following_a_log_streams_lines_until_the_container_ends(rig: Rig) -> None:
    def append(text: str) -> None:
        with rig.pods.log.open("a") as file:
            file.write(f"2026-01-01T00:00:02.0Z stdout F {text}\n")

    async def test() -> None:
        reader = await rig.open("/containerLogs/ns/p/main?follow=true", rig.client)
        await reader.readuntil(b"one\n")
        append("two")
        await reader.readuntil(b"two\n")
        append("three")
        rig.pods.running = False
        assert (await reader.read()).endswith(b"three\n\r\n0\r\n\r\n")

    run(rig, test())


def test_only_the_log_files_of_the_node_are_served(rig: Rig, tmp_path: Path) -> None:
    pods = tmp_path / "logs" / "pods"
    pods.mkdir(parents=True)
    (pods / "a&b.log").write_text("a line\n" * 20_000)
    (pods / "out").symlink_to(rig.files["key"])
    rig.server.log_folder = str(tmp_path / "logs")

    async def test() -> None:
        assert b'<a href="pods/">pods/</a>' in (await rig.get("/logs/"))[1]
        assert b'<a href="a%26b.log">a&amp;b.log</a>' in (await rig.get("/logs/pods/"))[1]
        assert await rig.get("/logs/pods/a%26b.log") == (200, b"a line\n" * 20_000)
        for outside in ("/logs/../0.log", "/logs/pods/out", "/logs/%2e%2e/0.log", "/logs/none"):
            assert (await rig.get(outside))[0] == 404, outside

    run(rig, test())


def test_service_logs_are_served_when_enabled(rig: Rig, tmp_path: Path) -> None:
    rig.server.log_folder = str(tmp_path / "logs")
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "driver.log").write_text("ready\n")
    own = logging.handlers.RotatingFileHandler(tmp_path / "own.log")
    early, late = (
        "2026-01-01T00:00:00.000 I first\n",
        "2026-01-02T00:00:00.000 E second\nits cause\n",
    )
    (tmp_path / "own.log").write_text(early + late)

    async def test() -> None:
        status, text = await rig.get("/logs/?query=kubelet")
        assert (status, b"enableSystemLogQuery" in text) == (403, True)
        rig.server.tells_services = True
        assert await rig.get("/logs/?query=kubelet") == (200, (early + late).encode())
        assert (await rig.get("/logs/?query=kubelet&tailLines=1"))[1] == b"its cause\n"
        assert (await rig.get("/logs/?query=kubelet&pattern=fir.t"))[1] == early.encode()
        since = "/logs/?query=kubelet&sinceTime=2026-01-01T12:00:00Z"
        assert (await rig.get(since))[1] == late.encode()
        assert await rig.get("/logs/?query=driver") == (200, b"ready\n")
        assert await rig.get("/logs/?query=/driver.log") == (200, b"ready\n")
        assert (await rig.get("/logs/?query=/../own.log"))[0] == 404
        assert (await rig.get("/logs/?query=nothing-of-this-name"))[0] == 404
        for wrong in ("kubelet&tailLines=-1", "-x", "a&pattern=(", "/a&tailLines=1", "a&boot=1"):
            assert (await rig.get(f"/logs/?query={wrong}"))[0] == 400, wrong

    logging.getLogger().addHandler(own)
    try:
        run(rig, test())
    finally:
        logging.getLogger().removeHandler(own)
        own.close()


@pytest.mark.parametrize(
    ("reason", "shown"),
    [
        (None, "ContainerCreating"),
        ("PodInitializing", "PodInitializing"),
        ("ErrImagePull", "image can't be pulled"),
        ("ImagePullBackOff", "trying and failing to pull image"),
    ],
)
def test_logs_of_a_waiting_container_name_the_reason(reason: str | None, shown: str) -> None:
    statuses = [{"name": "c", "state": {"waiting": {"reason": reason}}}] if reason else []
    pod = {"metadata": {"namespace": "n", "name": "p"}, "status": {"containerStatuses": statuses}}
    assert waiting_reason([pod], "n/p", "c") == shown


def test_a_container_in_back_off_is_not_running_and_its_last_log_is_the_previous(rig: Rig) -> None:
    async def running() -> list[Any]:
        return json.loads((await rig.get("/runningpods/"))[1])["items"]

    async def test() -> None:
        assert (await running())[0]["spec"]["containers"][0]["name"] == "main"
        rig.pods.running = False
        assert await running() == []
        assert await rig.get("/containerLogs/ns/p/main?previous=true") == (200, b"one\n")

    run(rig, test())
