"""`Cluster.run`, and the commands, files, logs and ports of real containers."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import node_cluster
import pytest
import uvloop
from patience import eventually, seconds

import raykube

pytestmark = pytest.mark.needs("containers", "kubectl")
BOUND = {"spec": {"nodeName": "node-1"}}
DATA = bytes(range(256)) * 8192
SLICE = {
    "apiVersion": "discovery.k8s.io/v1",
    "kind": "EndpointSlice",
    "metadata": {"name": "relayed", "labels": {"kubernetes.io/service-name": "relayed"}},
    "addressType": "IPv4",
    "ports": [{"port": 8000}],
}
REVERSER = """
import os, socket
server = socket.create_server((os.environ["POD_IP"], 8000))
print("listening", flush=True)
while connection := server.accept()[0]:
    with connection, connection.makefile("rb") as request:
        connection.sendall(request.read()[::-1])
"""


@pytest.fixture(scope="module")
def kube(tmp_path_factory: pytest.TempPathFactory) -> Iterator[raykube.Cluster]:
    node = node_cluster.Cluster(tmp_path_factory.mktemp("handle"), uvloop.new_event_loop())
    with (
        contextlib.closing(node),
        contextlib.closing(raykube.Cluster(node.kubeconfig, None)) as handle,
    ):
        yield handle


@pytest.fixture(scope="module")
def pod(kube: raykube.Cluster) -> Iterator[raykube.Pod]:
    with kube.run("any", "sleep 1000", env={"A": "a", "B": "$(A) $$"}, **BOUND) as running:
        yield running


def test_exec_passes_bytes_and_the_exit_code(pod: raykube.Pod) -> None:
    result = pod.exec("cat; echo warning >&2; exit 3", stdin=DATA)
    assert (result.returncode, result.stderr, result.stdout == DATA) == (3, b"warning\n", True)
    assert pod.exec(["true"], stdin=DATA).returncode == 0
    assert pod.exec(["cat"]).stdout == b""
    assert pod.exec(["printf", "[%s]", "", "a b&c"]).stdout == b"[][a b&c]"
    assert pod.exec('echo "$B $C $PWD"', env={"C": "'"}, cwd="/usr").stdout == b"$(A) $$ ' /usr\n"


def test_exec_reports_failures(kube: raykube.Cluster, pod: raykube.Pod) -> None:
    with pytest.raises(subprocess.CalledProcessError, match=r"/missing.*No such file"):
        pod.exec(["ls", "/missing"], check=True)
    with pytest.raises(raykube.ApiError, match="no-such-program"):
        pod.exec(["no-such-program"])
    with pytest.raises(raykube.ApiError, match="not found"):
        kube.pod("typo").exec("true")
    with pytest.raises(OSError, match="exceeds 1 MiB"):
        pod.exec(["yes"], output_limit=1 << 20)


def test_a_timeout_stops_a_command(pod: raykube.Pod) -> None:
    with pytest.raises(subprocess.TimeoutExpired):
        pod.exec(["sleep", "1234"], timeout_s=0.3)
    with (
        pytest.raises(subprocess.TimeoutExpired),
        pod.stream(["yes", "1234"], timeout_s=0.3) as yes,
    ):
        yes.wait()
    eventually(lambda: subprocess.run(["pgrep", "-fx", "(sleep|yes) 1234"]).returncode == 1)


def test_a_stream_is_interactive(pod: raykube.Pod) -> None:
    with pod.stream("cat; echo end >&2; exit 2", stdin=True) as process:
        process.write("first\n")
        assert next(iter(process)) == ("stdout", b"first\n")
        process.close_stdin()
        assert [*process] == [("stderr", b"end\n")]
        assert process.wait() == 2


def test_files_and_directories_make_a_round_trip(pod: raykube.Pod, tmp_path: Path) -> None:
    remote, source, copy = tmp_path / "in a pod's $dir", tmp_path / "source", tmp_path / "copy"
    (source / "empty").mkdir(parents=True)
    (source / "run").write_text("#!/bin/sh\necho ran")
    (source / "run").chmod(0o755)
    pod.upload(source, remote)
    pod.upload(source / "run", remote / "bin/run")
    assert pod.exec([remote / "bin/run"]).stdout == b"ran\n"
    for name, content in (("data", DATA), ("nothing", b"")):
        pod.write_file(remote / name, content)
        assert pod.read_file(remote / name) == content
    pod.download(remote, copy)
    assert sorted(os.listdir(copy)) == ["bin", "data", "empty", "nothing", "run"]
    assert os.access(copy / "run", os.X_OK)
    pod.download(remote / "data", tmp_path / "data")
    with pytest.raises(FileNotFoundError, match="/typo in pod"):
        pod.download("/typo", tmp_path / "data")
    assert (tmp_path / "data").read_bytes() == (copy / "data").read_bytes() == DATA
    pod.upload(source / "run", remote / "empty")
    pod.download(remote / "empty/run", tmp_path)
    assert (tmp_path / "run").read_text().endswith("ran")
    with pytest.raises(OSError, match="Is a directory"):
        pod.write_file(remote, DATA)


def test_copies_keep_their_modes_and_modification_times(pod: raykube.Pod, tmp_path: Path) -> None:
    source, remote = tmp_path / "source", tmp_path / "remote"
    (source / "private").mkdir(0o700, parents=True)
    modes = {"tool": 0o700, "key": 0o600, "read-only": 0o400}
    for name, mode in modes.items():
        (source / name).write_text(name)
        (source / name).chmod(mode)
        os.utime(source / name, (10**9, 10**9))
    pod.upload(source, remote)
    pod.download(remote, tmp_path / "whole")
    assert (tmp_path / "whole/private").stat().st_mode & 0o777 == 0o700
    for name, mode in modes.items():
        pod.upload(source / name, f"{remote}/uploads/")
        pod.download(remote / "uploads" / name, f"{tmp_path}/downloads/")
        for directory in (tmp_path / "whole", tmp_path / "downloads"):
            status = (directory / name).stat()
            assert (status.st_mode & 0o777, status.st_mtime) == (mode, 10**9), directory / name

    pod.exec(["chmod", "755", remote / "tool"], check=True)
    copy = tmp_path / "downloads/read-only"
    pod.download(remote / "tool", copy)
    assert (copy.read_text(), copy.stat().st_mode & 0o777) == ("tool", 0o700)


def test_a_finished_pod_has_its_log_and_exit_code_until_the_block_exits(
    kube: raykube.Cluster,
) -> None:
    with kube.run("any", r"printf 'a\n\nb'; exit 7", **BOUND) as pod:
        assert [*pod.follow_logs()] == ["a", "", "b"]
        assert pod.wait(seconds()) == 7
    kube.wait_gone("pod", pod.name)


@pytest.mark.parametrize(
    ("image", "command", "options", "cause"),
    [
        ("any", ["no-such-program"], {}, "no-such-program"),
        ("any", "true", {"container": {"workingDirectory": "/"}}, "workingDirectory"),
        ("any", "true", {"container": {"envFrom": [{"secretRef": {"name": "typo"}}]}}, "typo"),
        ("any", "true", {"cpu": 10_000}, "OutOfcpu"),
    ],
)
def test_a_pod_that_cannot_start_is_explained_and_removed(kube, image, command, options, cause):
    with pytest.raises((RuntimeError, raykube.ApiError), match=cause):
        kube.run(image, command, labels={"fails": "yes"}, **options, **BOUND)
    assert not kube.list("pods", selector="fails")


def test_the_next_pod_gets_the_resources_of_its_predecessor(kube: raykube.Cluster) -> None:
    everything = kube.get("node", "node-1")["status"]["allocatable"]["cpu"]
    for _ in range(3):
        with kube.run("any", "sleep 1000", cpu=everything, **BOUND) as pod:
            assert pod.get()["status"]["phase"] == "Running"


def test_a_forwarded_port_supports_half_closed_connections(kube: raykube.Cluster, caplog) -> None:
    env = [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
    with kube.run("any", [sys.executable, "-c", REVERSER], container={"env": env}, **BOUND) as pod:
        assert next(pod.follow_logs()) == "listening"
        with pod.port_forward(8000) as address:
            for request in (b"abc", DATA):
                with socket.create_connection(address) as client, client.makefile("rb") as response:
                    client.sendall(request)
                    client.shutdown(socket.SHUT_WR)
                    assert response.read() == request[::-1]
        with pod.port_forward(8001) as address, socket.create_connection(address) as client:
            assert client.recv(1) == b""
        assert "failed to forward port 8001" in caplog.text


def test_coroutines_run_concurrently_and_cancellation_removes_the_pod(
    kube: raykube.Cluster,
) -> None:
    async def work() -> None:
        async with kube.aio.run("any", "sleep 1000", labels={"async": "yes"}, **BOUND) as pod:
            pipe = (await pod.exec("p=$(mktemp -u); mkfifo $p; printf $p")).stdout.decode()
            result, _ = await asyncio.gather(pod.read_file(pipe), pod.write_file(pipe, "met"))
            assert result == b"met"
            await pod.exec(["rm", pipe])
            asyncio.current_task().cancel()
            await pod.exec("sleep 1000")

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(work())
    assert not asyncio.run(kube.aio.list("pods", selector="async"))


def test_a_host_without_a_node_reaches_a_service_across_the_replacement_of_its_pod(
    kube: raykube.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("actors.ports.is_local", lambda _address: False)
    monkeypatch.setattr("cluster.rootless.access.forward", lambda *_: None)
    spec = {"selector": {"app": "relayed"}, "ports": [{"port": 80, "targetPort": 8000}]}
    kube.apply(
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "relayed"}, "spec": spec}
    )
    address = kube.service_address("relayed")
    assert address == kube.service_address("relayed") == ("127.0.0.1", address[1])

    def reverse() -> bytes:
        with socket.create_connection(address) as client:
            client.sendall(b"abc")
            client.shutdown(socket.SHUT_WR)
            return client.recv(3)

    env = [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}]
    options = {"container": {"env": env}, **BOUND}
    for _ in range(2):
        with kube.run("any", [sys.executable, "-c", REVERSER], **options) as pod:
            assert next(pod.follow_logs()) == "listening"
            endpoint = {"addresses": ["10.0.0.1"], "targetRef": {"kind": "Pod", "name": pod.name}}
            kube.apply(SLICE | {"endpoints": [endpoint]})  # This cluster has no controllers.
            assert reverse() == b"cba"
