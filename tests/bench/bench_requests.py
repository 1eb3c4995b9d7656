"""The CPU time of each kind of API request, and its breakdown by layer.

usage: scripts/bench requests [--requests 500] [--rounds 5] [--only NAME...] [--profile NAME]

One process runs with an in-memory store. Requests go straight into the HTTP connection, so TLS and
Raft are excluded. They are timed in batches of 50, and the 20th percentile is reported, since other
load on the host only adds time. --profile reports layers and functions instead. The names are those
of client_requests.py. Lists have one pod for each of --requests, and 2 % change before each list.
"""

from __future__ import annotations

import argparse
import asyncio
import cProfile
import itertools
import json
import os
import pstats
import re
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Collection
from pathlib import Path
from typing import Any

import uvloop
from client_requests import CHANGE, SETUP, SHAPES, TEARDOWN, Shape
from figures import tell
from pods import NAMESPACE

from actors import collector
from actors.seams import system_seams
from actors.tasks import Tasks
from campaigns.servers.processes import ServerProcesses
from cluster.apiserver import request_log
from cluster.apiserver.server import ApiServer
from cluster.http.connection import HttpConnection, Limits
from raftstore.testing import MemoryStore

TIMED, LISTS, CHANGED_SHARE = 50, 5, 0.02
ALL = SETUP | SHAPES | TEARDOWN
CONNECTIONS = 16
SHOWN = 30
LEASE = re.compile(rb'"resourceVersion":"(\d+)","name":"lease-(\d+)"')
USER = {"subject": ((("commonName", "bench"),),), "issuer": ()}
ADMINISTRATOR = {
    "metadata": {"name": "bench"},
    "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole",
                "name": "cluster-admin"},
    "subjects": [{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "bench"}],
}  # fmt: skip


class Transport:
    """A fake transport that keeps the first bytes of a response and signals its arrival."""

    def __init__(self) -> None:
        self.answered: asyncio.Future[bytes]
        self._start, self._missing = b"", 0

    def write(self, data: bytes) -> None:
        if not self._missing:
            self._start = bytes(data[:900])
            length = self._start.partition(b"Content-Length: ")[2].partition(b"\r")[0]
            self._missing = self._start.index(b"\r\n\r\n") + 4 + int(length)
        self._missing -= len(data)
        if not self._missing:
            self.answered.set_result(self._start)

    def writelines(self, pieces: list[bytes]) -> None:
        self.write(b"".join(pieces))

    def is_closing(self) -> bool:
        return False

    def get_extra_info(self, name: str) -> object:
        return {"peercert": USER, "ssl_object": self}.get(name)

    def getpeercert(self, binary_form: bool) -> bytes:
        return b"bench"

    def set_write_buffer_limits(self, high: int) -> None:
        """Do nothing: this transport never buffers."""


class Bench:
    def __init__(self, server: ApiServer) -> None:
        clock, handle = system_seams().clock, request_log.recording(server._app.handle)
        self._numbers, self._versions = itertools.count(), dict[bytes, bytes]()
        self._free: list[tuple[HttpConnection, Transport]] = []
        for _ in range(CONNECTIONS):
            transport = Transport()
            connection = HttpConnection(
                handle, clock, Tasks(clock), Limits(), lambda _: None, lambda _: None
            )
            connection.connection_made(transport)  # type: ignore[arg-type]
            self._free.append((connection, transport))

    def requests(self, shape: Shape, objects: range) -> list[bytes]:
        versions = {obj: self._versions.get(b"%d" % obj, b"").decode() for obj in objects}
        return [shape.encode(NAMESPACE, n, next(self._numbers), versions[n]) for n in objects]

    async def run(self, requests: list[bytes]) -> float:
        """Return the CPU time per request, in microseconds."""
        count, began_s = len(requests), time.process_time()
        await asyncio.gather(*(self._work(requests, *each) for each in self._free))
        return (time.process_time() - began_s) / count * 1e6

    async def _work(
        self, requests: list[bytes], connection: HttpConnection, transport: Transport
    ) -> None:
        while requests:
            transport.answered = asyncio.get_running_loop().create_future()
            connection.data_received(requests.pop())
            answer = await transport.answered
            if not answer.startswith(b"HTTP/1.1 20"):
                raise ValueError(answer)
            if lease := LEASE.search(answer):
                self._versions[lease[2]] = lease[1]


async def prepare(server: ApiServer, folder: Path) -> None:
    servers = ServerProcesses(folder, servers=1, members=1)  # for its certificates and settings
    await server.start(system_seams(), json.loads((folder / "a0.json").read_text()))
    await servers.ready()
    admin = servers.admin()
    await admin.create("clusterrolebindings.rbac.authorization.k8s.io", ADMINISTRATOR)
    await admin.create("namespaces", {"metadata": {"name": NAMESPACE}})
    await admin.create("serviceaccounts", {"metadata": {"name": "default"}}, NAMESPACE)
    await admin.close()


async def measure(
    folder: Path, rounds: int, count: int, profiled: str, only: Collection[str]
) -> None:
    server, profile = ApiServer(MemoryStore()), cProfile.Profile()
    await prepare(server, folder)
    bench, found = Bench(server), defaultdict[str, list[float]](list)
    needed = {*SETUP, *([profiled] if profiled else only), *TEARDOWN}
    for _, kind in itertools.product(range(rounds), filter(needed.__contains__, ALL)):
        batches = [range(count)[start : start + TIMED] for start in range(0, count, TIMED)]
        for objects in [range(1)] * LISTS if ALL[kind].is_list else batches:
            if ALL[kind].is_list:
                await bench.run(bench.requests(CHANGE, range(1 + int(count * CHANGED_SHARE))))
            requests = bench.requests(ALL[kind], objects)
            if kind == profiled:
                profile.enable()
            found[kind].append(await bench.run(requests))
            profile.disable()
    if profiled:
        tell_profile(pstats.Stats(profile), rounds * (LISTS if ALL[profiled].is_list else count))
        return
    for kind, times_us in found.items():
        if kind in only:
            tell(f"CPU time of {kind}", "us", sorted(times_us)[len(times_us) // 5], None)


def tell_profile(stats: Any, count: int) -> None:
    """Print each layer's share of the time. C functions count towards their callers."""
    layers: Counter[str] = Counter()
    for (file, _, _), (_, _, own_s, _, callers) in stats.stats.items():
        if file == "~":
            layers.update({_layer(caller): each[2] for (caller, _, _), each in callers.items()})
        else:
            layers[_layer(file)] += own_s
    whole_s = sum(layers.values())
    for layer, own_s in layers.most_common(SHOWN):
        print(f"{own_s / whole_s:6.1%}  {layer}")
    print(f"\n{stats.total_calls / count:.0f} calls a request. By the time of their own:")
    stats.sort_stats("tottime").print_stats(SHOWN)


def _layer(file: str) -> str:
    """Return a file's layer, such as "cluster/apiserver/admission", or "libraries"."""
    parts = Path(file).parts
    start = next((at for at, part in enumerate(parts) if part in ("actors", "raftstore")), None)
    if "cluster" in parts and "site-packages" not in parts:
        start = parts.index("cluster")
    return "libraries" if start is None else "/".join(parts[start:-1])


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--requests", type=int, default=500)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--profile", default="", choices=ALL)
    parser.add_argument("--only", nargs="+", default=ALL, choices=ALL)
    asked = parser.parse_args()
    if asked.requests > 1000:
        parser.error("--requests must be at most 1000; raise --rounds instead")
    collector.calm()
    uvloop.install()
    with tempfile.TemporaryDirectory(prefix="rk-") as folder:
        asyncio.run(measure(Path(folder), asked.rounds, asked.requests, asked.profile, asked.only))
    sys.stdout.flush()
    os._exit(0)


if __name__ == "__main__":
    main()
