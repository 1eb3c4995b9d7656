"""Compare the CPU time per unary call of our HTTP/2 framing and of the `h2` library.

Needs h2load and `pip install h2`. Run: PYTHONPATH=tests python tests/bench/bench_framing.py
"""

from __future__ import annotations

import asyncio
import pathlib
import statistics
import subprocess
import tempfile
import time
from typing import Any

import hpack
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import DataReceived, StreamEnded
from patience import eventually
from whole import cpu_s

from campaigns.store.processes import StoreProcesses, free_addresses
from raftstore.gateway import protocol_pb2 as pb
from raftstore.grpc_server import frames
from raftstore.grpc_server.call import framed
from raftstore.grpc_server.connection import Connection
from raftstore.grpc_server.headers import block
from raftstore.grpc_server.limits import Budget
from raftstore.grpc_server.stream import Stream

CALLS, CALLS_PER_READ, ROUNDS = 1000, 8, 5
PUT = framed(pb.PutRequest(key=b"key", value=bytes(256)).SerializeToString())
RANGE = framed(pb.RangeRequest(key=b"key").SerializeToString())
RESPONSE = framed(bytes(20))
HEAD, TRAILERS = {":status": "200", "content-type": "application/grpc"}, {"grpc-status": "0"}
HEAD_BLOCK, TRAILER_BLOCK = block(HEAD), block(TRAILERS)


def client_reads() -> list[bytes]:
    """Return the client's bytes, split as a server reads them."""
    encoder, calls = hpack.Encoder(), []
    headers = {
        ":method": "POST",
        ":scheme": "http",
        ":path": "/etcdserverpb.KV/Put",
        ":authority": "localhost",
        "content-type": "application/grpc",
        "te": "trailers",
    }
    for stream in range(1, 2 * CALLS, 2):
        head = frames.frame(frames.HEADERS, frames.END_HEADERS, stream, encoder.encode(headers))
        calls.append(head + frames.frame(frames.DATA, frames.END_STREAM, stream, PUT))
    batches = [b"".join(calls[at : at + CALLS_PER_READ]) for at in range(0, CALLS, CALLS_PER_READ)]
    return [frames.PREFACE + frames.settings({}) + frames.widen(0, 1 << 30), *batches]


def respond(stream: Stream) -> None:
    stream.connection.respond(stream, HEAD_BLOCK, RESPONSE, TRAILER_BLOCK)


def serve_with_ours(reads: list[bytes]) -> None:
    connection = Connection(respond, time.monotonic, Budget())
    for data in reads:
        connection.data_received(data)
        connection.flush()


def serve_with_h2(reads: list[bytes]) -> None:
    """All of h2's optional header checks are off, which is its fastest configuration."""
    checks = {
        f"{check}_{way}bound_headers": False
        for check in ("validate", "normalize")
        for way in ("in", "out")
    }
    connection = H2Connection(H2Configuration(client_side=False, **checks))
    connection.initiate_connection()
    for data in reads:
        for event in connection.receive_data(data):
            if isinstance(event, DataReceived):
                connection.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, StreamEnded):
                connection.send_headers(event.stream_id, HEAD.items())
                connection.send_data(event.stream_id, RESPONSE)
                connection.send_headers(event.stream_id, TRAILERS.items(), end_stream=True)
        connection.data_to_send()


async def framing_us(serve: Any, reads: list[bytes]) -> float:
    start_s = time.process_time()
    serve(reads)
    return (time.process_time() - start_s) / CALLS * 1e6


def gateway_us(pid: int, address: str, method: str, body: pathlib.Path) -> float:
    """Return the CPU time per call of the process that runs the member and its gateway."""
    command = ["h2load", "-n", str(2 * CALLS), "-c8", "-m8", "-d", str(body), "-H", "te: trailers"]
    command += ["-H", "content-type: application/grpc"]
    start_s = cpu_s(pid)
    url = f"http://{address}/etcdserverpb.KV/{method}"
    done = subprocess.run([*command, url], check=True, capture_output=True, text=True)
    assert f"{2 * CALLS} succeeded" in done.stdout, done.stdout
    return (cpu_s(pid) - start_s) / (2 * CALLS) * 1e6


def main(directory: pathlib.Path) -> None:
    store, [address], reads = StoreProcesses(directory, 1), free_addresses(1), client_reads()
    gateway = {"address": address, "endpoints": store.endpoints, "member": store.endpoints[0]}
    store.configure("m0", gateway=gateway)
    store.start()
    results: dict[str, list[float]] = {"ours": [], "h2": [], "Put": [], "Range": []}
    try:
        health = ["etcdctl", f"--endpoints={address}", "endpoint", "health"]
        eventually(lambda: subprocess.run(health, capture_output=True).returncode == 0)
        for _ in range(ROUNDS):
            results["ours"].append(asyncio.run(framing_us(serve_with_ours, reads)))
            results["h2"].append(asyncio.run(framing_us(serve_with_h2, reads)))
            for method, body in (("Put", PUT), ("Range", RANGE)):
                (directory / "body").write_bytes(body)
                used_us = gateway_us(store.pid("m0"), address, method, directory / "body")
                results[method].append(used_us)
    finally:
        store.stop()
    for name, each in results.items():
        print(f"{name}: {statistics.median(each):.0f} µs ({min(each):.0f} to {max(each):.0f})")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        main(pathlib.Path(temporary))
