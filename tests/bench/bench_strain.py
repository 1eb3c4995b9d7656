"""Large reads, abandoned reads and stalled watchers, on our store and on a real etcd in turn.

usage: scripts/bench strain [--value-bytes 10000] [large] [abandoned] [stalled]

Each case gets three new members, and sends etcd's protocol to the leader. Memory is the leader's
resident size.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import pathlib
import re
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from etcd import Etcd
from figures import tell
from own import Own

from raftstore.gateway import protocol_pb2 as pb

MB = 1_000_000
EVERYTHING = pb.RangeRequest(key=b"data/", range_end=b"data0").SerializeToString()
Results = dict[tuple[str, str], float]


class Leader:
    def __init__(self, address: str, pid: int, value_bytes: int) -> None:
        self._address, self._pid, self._value_bytes = address, pid, value_bytes
        self.channel = self.connect()

    def connect(self, *options: tuple[str, int]) -> grpc.Channel:
        own = ("grpc.max_receive_message_length", -1), ("grpc.use_local_subchannel_pool", 1)
        return grpc.insecure_channel(self._address, [*own, *options])

    def call(self, method: str, request: Any) -> bytes:
        found: bytes = self.channel.unary_unary(f"/etcdserverpb.{method}")(
            request.SerializeToString(), timeout=120
        )
        return found

    def term(self) -> int:
        return pb.StatusResponse.FromString(self.call("Maintenance/Status", pb.Nothing())).raftTerm

    def fill(self, size_bytes: int) -> None:
        value, batch = os.urandom(self._value_bytes), max(1, min(100, MB // self._value_bytes))
        for start in range(0, size_bytes // len(value), batch):
            puts = [pb.PutRequest(key=b"data/%d" % (start + n), value=value) for n in range(batch)]
            self.call("KV/Txn", pb.TxnRequest(success=[pb.RequestOp(request_put=p) for p in puts]))

    def megabytes(self, field: str = "VmRSS") -> float:
        status = pathlib.Path(f"/proc/{self._pid}/status").read_text()
        return int(re.findall(rf"{field}:\s+(\d+)", status)[0]) * 1024 / MB

    def reset_peak(self) -> float:
        pathlib.Path(f"/proc/{self._pid}/clear_refs").write_text("5")
        return self.megabytes()


def large(leader: Leader) -> Results:
    leader.fill(300 * MB)
    term, before, latencies = leader.term(), leader.reset_peak(), []
    with leader.connect() as channel, ThreadPoolExecutor(1) as pool:
        start_s = time.perf_counter()
        read = pool.submit(channel.unary_unary("/etcdserverpb.KV/Range"), EVERYTHING, 120)
        while not read.done() or len(latencies) < 2:
            sent_s = time.perf_counter()
            leader.call("KV/Put", pb.PutRequest(key=b"other"))
            latencies.append(time.perf_counter() - sent_s)
        took_s = time.perf_counter() - start_s
        assert len(read.result()) > 300 * MB
    p99_s = statistics.quantiles(latencies, n=100, method="inclusive")[-1]
    return {
        ("Range of 300 MB", "s"): took_s,
        ("p99 latency of puts meanwhile", "s"): p99_s,
        ("extra memory at the peak", "MB"): leader.megabytes("VmHWM") - before,
        ("elections", ""): leader.term() - term,
    }


def abandoned(leader: Leader) -> Results:
    leader.fill(10 * MB)
    before = leader.reset_peak()
    for number in range(60):
        with leader.connect() as channel, contextlib.suppress(grpc.RpcError):
            channel.unary_unary("/etcdserverpb.KV/Range")(EVERYTHING, 0.01 + number / 1000)
    time.sleep(10)
    return {("extra memory 10 s after 60 abandoned reads", "MB"): leader.megabytes() - before}


def stalled(leader: Leader) -> Results:
    before = leader.megabytes()
    create = pb.WatchCreateRequest(key=b"data/", range_end=b"data0")
    with contextlib.ExitStack() as stack:
        streams = []
        for _ in range(10):
            channel = stack.enter_context(leader.connect(("grpc.http2.bdp_probe", 0)))
            request = pb.WatchRequest(create_request=create).SerializeToString()
            streams.append(channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request])))
            next(streams[-1])
        leader.fill(100 * MB)
        return {("memory for 100 MB and 10 stalled watchers", "MB"): leader.megabytes() - before}


@contextlib.contextmanager
def started(kind: type[Etcd] | type[Own], value_bytes: int) -> Iterator[Leader]:
    with tempfile.TemporaryDirectory(prefix="rk-bench-") as directory:
        store = kind(pathlib.Path(directory))
        try:
            asyncio.run(store.start()) if isinstance(store, Own) else store.start()
            address = Etcd(pathlib.Path(directory)).elsewhere(store.gateways).leader()
            leader = Leader(address, store.pids[store.gateways.index(address)], value_bytes)
            with leader.channel:
                yield leader
        finally:
            store.stop()


CASES: dict[str, Callable[[Leader], Results]] = {
    case.__name__: case for case in (large, abandoned, stalled)
}

if __name__ == "__main__":
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--value-bytes", type=int, default=10_000)
    parser.add_argument("cases", nargs="*", default=[*CASES])
    arguments = parser.parse_args()
    if unknown := set(arguments.cases) - set(CASES):
        parser.error(f"no case {', '.join(unknown)}: there are {', '.join(CASES)}")
    for case in arguments.cases:
        results = []
        for kind in (Own, Etcd):
            with started(kind, arguments.value_bytes) as leader:
                results.append(CASES[case](leader))
        for (name, unit), own in results[0].items():
            tell(name, unit, own, results[1][name, unit])
