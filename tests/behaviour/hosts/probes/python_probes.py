"""Tries what Python programs do with processes and sockets, and prints a line for each probe.

POD_IP is the pod's address. ROUTE is an address outside the pod, to which nothing is sent.
"""

import asyncio
import ipaddress
import multiprocessing
import os
import signal
import socket
import struct
import tempfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.shared_memory import SharedMemory
from pathlib import Path

IP = os.environ["POD_IP"]


def use_pool(start_method: str) -> None:
    with multiprocessing.get_context(start_method).Pool(2) as pool:
        assert pool.map(abs, [-1, -2]) == [1, 2]


def probe_fork() -> None:
    use_pool("fork")


def probe_spawn() -> None:
    use_pool("spawn")


def probe_forkserver() -> None:
    use_pool("forkserver")


def probe_manager() -> None:
    with multiprocessing.Manager() as manager:
        manager.dict()["a"] = 1


def probe_shared_memory() -> None:
    memory = SharedMemory(create=True, size=1 << 20)
    memory.buf[0] = 1
    memory.close()
    memory.unlink()


def probe_grpc() -> None:
    import grpc

    echo = {"echo": grpc.unary_unary_rpc_method_handler(lambda request, _: request)}
    server = grpc.server(ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler("a", echo)])
    port = server.add_insecure_port("[::]:0")
    server.start()
    for host in (IP, "localhost", socket.gethostname(), "[::1]"):
        call = grpc.insecure_channel(f"{host}:{port}").unary_unary("/a/echo")
        assert call(b"a", timeout=40) == b"a"
    server.stop(0)


async def open_connections(count: int) -> None:
    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(await reader.read(1))
        writer.close()

    port = 8123 + count
    server = await asyncio.start_server(echo, None, port, backlog=2000)
    clients = await asyncio.gather(*(asyncio.open_connection(IP, port) for _ in range(count)))
    for _, writer in clients:
        writer.write(b"x")
    for reader, writer in clients:
        assert await reader.read(1) == b"x"
        assert writer.get_extra_info("peername")[:2] == (IP, port)
        writer.close()
    server.close()


def probe_asyncio_600() -> None:
    asyncio.run(open_connections(600))


def probe_uvloop() -> None:
    import uvloop

    uvloop.new_event_loop().run_until_complete(open_connections(20))


def probe_dual_stack() -> None:
    server = socket.create_server(("::", 8200), family=socket.AF_INET6, dualstack_ipv6=True)
    for host in (IP, "127.0.0.1", "::1"):
        socket.create_connection((host, 8200))
        server.accept()


def probe_both_ends_agree() -> None:
    server = socket.create_server(("", 0))
    client = socket.create_connection((IP, server.getsockname()[1]))
    accepted, peer = server.accept()
    assert (peer, accepted.getsockname()) == (client.getsockname(), client.getpeername())


def probe_own_address_by_name() -> None:
    assert socket.gethostbyname(socket.gethostname()) == IP


def probe_own_address_by_route() -> None:
    """Find the address as Ray, vLLM and Dask do."""
    unused = socket.socket(type=socket.SOCK_DGRAM)
    unused.connect((os.environ["ROUTE"], 80))
    assert unused.getsockname()[0] == IP


def probe_not_loopback() -> None:
    assert not ipaddress.ip_address(IP).is_loopback, IP


def assert_refused(bind: Callable[[tuple[str, int]], object], port: int) -> None:
    try:
        bind(("", port))
    except OSError:
        return
    raise AssertionError("the port was bound twice")


def probe_bound_port_is_taken() -> None:
    with socket.socket() as first:
        first.bind(("", 8300))
        assert_refused(socket.socket().bind, 8300)


def probe_listening_port_is_taken() -> None:
    with socket.create_server(("127.0.0.1", 8301)):
        assert_refused(socket.create_server, 8301)


def probe_port_is_listed() -> None:
    with socket.create_server(("", 0x2070)):
        assert ":2070 " in Path("/proc/net/tcp").read_text()


def probe_source_port() -> None:
    server = socket.create_server(("", 0))
    with socket.create_connection((IP, server.getsockname()[1]), source_address=(IP, 8400)):
        assert server.accept()[1] == (IP, 8400)


def probe_long_unix_path() -> None:
    directory = tempfile.mkdtemp(prefix="session_2026-01-01_00-00-00_000000_")
    path = f"{directory}/sockets_plasma_store"
    with socket.create_server(path, family=socket.AF_UNIX):
        socket.socket(socket.AF_UNIX).connect(path)
        assert os.listdir(directory)
        os.unlink(path)


def probe_many_unix_sockets() -> None:
    with socket.create_server("/tmp/many.sock", family=socket.AF_UNIX, backlog=500):
        for client in [socket.socket(socket.AF_UNIX) for _ in range(200)]:
            client.connect("/tmp/many.sock")


def probe_peer_user() -> None:
    """Check a client's user, as the local logins of PostgreSQL and MariaDB do."""
    server = socket.create_server("/tmp/peer", family=socket.AF_UNIX)
    os.chmod("/tmp/peer", 0o777)
    if not os.fork():
        os.setuid(33)
        client = socket.socket(socket.AF_UNIX)
        client.connect("/tmp/peer")
        client.recv(1)
        os._exit(0)
    peer = server.accept()[0].getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
    assert struct.unpack("3i", peer)[1] == 33


def probe_sockets_with_signals() -> None:
    signal.signal(signal.SIGPROF, lambda *_: None)
    signal.setitimer(signal.ITIMER_PROF, 0.01, 0.01)
    for _ in range(500):
        socket.socket().close()


def run(name: str, probe: Callable[[], None]) -> None:
    if not (child := os.fork()):
        signal.alarm(300)
        try:
            probe()
            print("ok", name, flush=True)
        except BaseException as error:
            print("FAIL", name, repr(error)[:250], flush=True)
        os._exit(0)
    if status := os.waitpid(child, 0)[1]:
        print("FAIL", name, "status", status, flush=True)


if __name__ == "__main__":
    for key, function in list(globals().items()):
        if key.startswith("probe_"):
            run(key.removeprefix("probe_"), function)
