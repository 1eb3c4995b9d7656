"""Streams with large data, slow readers, and lost clients, kubelets and API servers."""

from __future__ import annotations

import hashlib
import http.client
import os
import resource
import select
import socket
import subprocess
import time
from collections.abc import Iterator

import pytest
from node_cluster import Cluster, pod, tasks_of_streams, without_early_message_warning
from patience import eventually, seconds
from web_cluster import web_cluster

pytestmark = pytest.mark.needs("kubectl")

PIPE = subprocess.PIPE


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with web_cluster(tmp_path_factory.mktemp("streams")) as made:
        yield made


def peak_mib() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


def test_64_mib_arrive_unchanged_and_memory_stays_bounded(cluster: Cluster) -> None:
    """API server and kubelet are in this process."""
    size = 64 << 20
    before = peak_mib()
    script = f"head -c {size} /dev/urandom | tee /tmp/sent | sha256sum >&2; cat /tmp/sent"
    with subprocess.Popen(
        cluster.command("exec", "web", "--", "sh", "-c", script), stdout=PIPE, stderr=PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        digest, count = hashlib.sha256(), 0
        while data := process.stdout.read(1 << 16):
            digest.update(data)
            count += len(data)
        sent = without_early_message_warning(process.stderr.read()).split()[0].decode()
    assert (count, digest.hexdigest()) == (size, sent)
    with (
        subprocess.Popen(
            cluster.command("port-forward", "pod/web", ":8080"), stdout=PIPE
        ) as tunnel,
    ):
        assert tunnel.stdout is not None
        port = int(tunnel.stdout.readline().split()[2].rpartition(b":")[2])
        made = http.client.HTTPConnection("127.0.0.1", port, timeout=seconds())
        made.request("POST", "/", (bytes(65536) for _ in range(1024)), encode_chunked=True)
        wanted = hashlib.sha256(bytes(size)).hexdigest()
        assert made.getresponse().read().decode() == f"{size} {wanted}"
        made.request("GET", "/stream?n=1024")
        answer, count = made.getresponse(), 0
        while data := answer.read(1 << 16):
            count += len(data)
        assert count == size
        made.close()
        tunnel.kill()
    assert peak_mib() - before < 48


def test_a_stalled_reader_blocks_no_others_and_gets_all_data_later(
    cluster: Cluster,
) -> None:
    size = 32 << 20
    command = ("exec", "web", "--", "sh", "-c", f"head -c {size} /dev/zero")
    before = peak_mib()
    with subprocess.Popen(cluster.command(*command), stdout=PIPE) as slow:
        assert slow.stdout is not None
        assert len(slow.stdout.read(1)) == 1
        for _ in range(3):
            quick = subprocess.run(
                cluster.command(*command), capture_output=True, timeout=seconds()
            )
            assert len(quick.stdout) == size
        assert len(slow.stdout.read()) == size - 1
        assert slow.wait(seconds()) == 0
    assert peak_mib() - before < 160  # Little more than the responses that this test holds.


def test_a_stalled_attach_client_is_dropped_and_the_container_continues(
    cluster: Cluster,
) -> None:
    script = (
        "read line; head -c 20000000 /dev/zero | tr '\\0' x | fold -w 100; echo; echo end; sleep 1"
    )
    container = {"stdin": True}
    cluster.apply(pod("talker", "sh", "-c", script, container=container, restartPolicy="Never"))
    cluster.wait("talker", "condition=Ready")
    with subprocess.Popen(cluster.command("attach", "talker"), stdout=PIPE) as stuck:
        time.sleep(seconds(1))  # There is no signal for when kubectl has attached.
        attach = cluster.command("attach", "-i", "talker")
        starter = subprocess.Popen(attach, stdin=PIPE, stdout=subprocess.DEVNULL)
        assert starter.stdin is not None
        starter.stdin.write(b"go\n")
        starter.stdin.close()
        eventually(lambda: cluster.kubectl("logs", "talker", "--tail=1") == "end\n")
        stuck.kill()
        assert starter.wait(seconds()) == 0
    cluster.kubectl("delete", "pod", "talker", "--grace-period=0", "--force")


def test_streams_are_cleaned_up_when_their_api_server_is_killed(cluster: Cluster) -> None:
    mark = f"77{os.getpid()}.25"

    with (
        subprocess.Popen(
            cluster.command("exec", "-i", "web", "--", "sleep", mark), stdin=PIPE
        ) as a,
        subprocess.Popen(cluster.command("port-forward", "pod/web", ":8080"), stdout=PIPE) as b,
    ):
        try:
            assert b.stdout is not None
            port = int(b.stdout.readline().split()[2].rpartition(b":")[2])
            held = socket.create_connection(("127.0.0.1", port))
            held.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            answer = b""
            while b"GET /" not in answer:  # it may come in parts
                more = held.recv(65536)
                assert more
                answer += more
            eventually(lambda: len(running(mark)) == 1)
            cluster._call(_cut(cluster))
            eventually(lambda: not tasks_of_streams(cluster))
            assert len(running(mark)) == 1  # As with containerd, the command outlives its client.
            assert a.wait(seconds()) != 0
            assert select.select([held], [], [], seconds())[0]
            held.close()
        finally:
            a.kill()  # Otherwise a failure would wait for them forever.
            b.kill()


async def _cut(cluster: Cluster) -> None:
    """Abort the API server's connections, as if its process had died."""
    for each in list(cluster.api._listener._connections):
        each._transport.abort()


def test_a_kubelet_restart_disconnects_commands_and_keeps_containers_attachable(
    cluster: Cluster,
) -> None:
    mark = f"76{os.getpid()}.25"
    script = "while read line; do echo got $line; done"
    cluster.apply(pod("listener", "sh", "-c", script, container={"stdin": True}))
    cluster.wait("listener", "condition=Ready")
    with subprocess.Popen(cluster.command("exec", "web", "--", "sleep", mark)) as client:
        try:
            eventually(lambda: len(running(mark)) == 1)
            cluster.restart_kubelet()
            assert client.wait(seconds()) != 0
            assert len(running(mark)) == 1
        finally:
            client.kill()

    def said() -> bytes:
        attach = cluster.command("attach", "-i", "listener")
        with subprocess.Popen(attach, stdin=PIPE, stdout=PIPE, stderr=PIPE) as attached:
            assert attached.stdin is not None
            assert attached.stdout is not None
            attached.stdin.write(b"again\n")
            attached.stdin.flush()
            line = attached.stdout.readline()
            attached.kill()
            return line

    eventually(lambda: said() == b"got again\n")
    cluster.kubectl("delete", "pod", "listener", "--grace-period=0", "--force")


def running(mark: str) -> list[str]:
    found = subprocess.run(["pgrep", "-f", f"^sleep {mark}"], capture_output=True, text=True)
    return found.stdout.split()
