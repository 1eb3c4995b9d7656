"""A full cluster for benchmarks, with its CPU time, memory and API request counts."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from figures import tell

from actors import discovery, process_files
from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.kubelet.stats import node_usage

TICKS_PER_S = os.sysconf("SC_CLK_TCK")
MACHINE = "machine"
_REQUESTS = re.compile(
    r'apiserver_request_total\{verb="(\w+)",[^}]*\bresource="([^"]*)",[^}]*\} (\d+)'
)


@dataclass(frozen=True)
class Usage:
    """CPU seconds by kind of component since the start, and requests by (verb, resource)."""

    cpu_s: Mapping[str, float]
    requests: Mapping[tuple[str, str], int]

    def since(self, before: Usage) -> Usage:
        cpu_s = {kind: spent - before.cpu_s.get(kind, 0.0) for kind, spent in self.cpu_s.items()}
        return Usage(cpu_s, Counter(self.requests) - Counter(before.requests))


def cpu_s(pid: int) -> float:
    """Return a process's CPU time since it started."""
    return process_files.stat(pid).cpu_ticks / TICKS_PER_S


def host_cpu_s() -> float:
    """Return the busy time of all CPUs on which this process may run."""
    cpus = {f"cpu{number}" for number in os.sched_getaffinity(0)}
    ticks = 0
    for name, *counters in map(str.split, Path("/proc/stat").read_text().splitlines()):
        if name in cpus:
            user, nice, system, _, _, irq, soft_irq, *_ = map(int, counters)
            ticks += user + nice + system + irq + soft_irq
    return ticks / TICKS_PER_S


def used_mb() -> int:
    """Return the host's memory in use, in MB."""
    total, available = node_usage.memory()
    return (total - available) // 1_000_000


class Reached:
    """Any cluster, accessed and measured through its kubeconfig."""

    def __init__(self, kubeconfig: str) -> None:
        self.kubeconfig = kubeconfig
        self.client: Client

    def new_client(self) -> Client:
        config = ClientConfig.from_kubeconfig(self.kubeconfig)
        return Client(config, system_seams(), "bench", timeout_s=600.0)

    async def usage(self) -> Usage:
        return Usage({MACHINE: host_cpu_s(), "load generator": time.process_time()}, {})

    async def none_left(self, resource: str, namespace: str = "", fields: str = "") -> None:
        """Wait until no object matches, listing at most one to keep responses small."""
        while (await self.client.list(resource, namespace, field_selector=fields, limit=1))[
            "items"
        ]:
            await asyncio.sleep(0.1)


class Whole(Reached):
    """A cluster started with `raykube up` in its own home directory."""

    def __init__(self, home: str) -> None:
        super().__init__(f"{home}/kubeconfig")
        own = {"RAYKUBE_HOME": home, "RAYKUBE_NAME": "bench", "RAYKUBE_HOST_FILES": "always"}
        self.environment = {**os.environ, **own}
        self.folder = f"{home}/bench"

    def command(self, *arguments: str) -> list[str]:
        return [sys.executable, "-c", "from cluster.cli.main import main; main()", *arguments]

    def raykube(self, *arguments: str) -> str:
        command = self.command(*arguments)
        done = subprocess.run(
            command, capture_output=True, text=True, env=self.environment, check=False
        )
        if done.returncode:
            raise RuntimeError(done.stderr or done.stdout)
        return done.stdout

    def up(self, *options: str) -> None:
        self.raykube("up", "--wait", "120s", "--kubeconfig", self.kubeconfig, *options)

    def facts(self, kind: str) -> list[dict[str, Any]]:
        """Return the facts that components of this kind report, at most a second old."""
        found = discovery.read(self.folder).values()
        return [entry["facts"] for entry in found if entry["kind"] == kind]

    def _processes(self) -> Iterator[tuple[str, int]]:
        """Yield the kind and PID of each component on this host."""
        home = json.loads(Path(self.folder, "cluster.json").read_text()).get("home", "")
        for entry in discovery.read(self.folder).values():
            if entry.get("pid") and home in ("", entry.get("host", home)):
                yield entry["kind"], entry["pid"]

    def memory_mb(self) -> dict[str, float]:
        """Return the resident memory that components on all hosts report, by their kind."""
        sizes: Counter[str] = Counter()
        for entry in discovery.read(self.folder).values():
            sizes[entry["kind"]] += entry["facts"].get("memory_bytes", 0)
        return {kind: round(size / 1e6, 1) for kind, size in sizes.items()}

    async def usage(self) -> Usage:
        spent_s = dict((await super().usage()).cpu_s)
        for kind, pid in self._processes():
            spent_s[kind] = spent_s.get(kind, 0.0) + cpu_s(pid)
        text = (await self.client.raw("GET", "/metrics")).body.decode()
        requests: Counter[tuple[str, str]] = Counter()
        for verb, resource, count in _REQUESTS.findall(text):
            requests[verb, resource] += int(count)
        return Usage(spent_s, requests)

    @contextlib.asynccontextmanager
    async def measured(self, name: str, objects: int) -> AsyncIterator[None]:
        """Report the block's duration and its cost per object."""
        before, start_s = await self.usage(), time.perf_counter()
        yield
        duration_s = time.perf_counter() - start_s
        spent = (await self.usage()).since(before)
        cpu_s = {kind: round(s, 2) for kind, s in spent.cpu_s.items() if s >= 0.01}
        others_s = cpu_s.pop(MACHINE, 0.0) - sum(cpu_s.values())
        top = Counter(
            {f"{verb} {resource}": count for (verb, resource), count in spent.requests.items()}
        ).most_common(8)
        tell(
            name,
            "s",
            duration_s,
            None,
            objects=objects,
            per_s=round(objects / duration_s, 1),
            cpu_s=round(sum(cpu_s.values()), 2),
            cpu_s_of=cpu_s,
            cpu_s_of_others=round(max(0.0, others_s), 2),
            requests_per_object=round(sum(spent.requests.values()) / objects, 2),
            requests=dict(top),
            memory_mb=self.memory_mb(),
            used_mb=used_mb(),
        )


@contextlib.contextmanager
def whole(*options: str) -> Iterator[Whole]:
    """A cluster for the block."""
    with tempfile.TemporaryDirectory(prefix="rk-") as home:
        cluster = Whole(home)
        try:
            cluster.up(*options)
            yield cluster
        finally:
            with contextlib.suppress(RuntimeError):  # The cluster never started.
                cluster.raykube("down", "-q")


def tell_shape(**facts: Any) -> None:
    """Print a first line that describes the benchmark's setup."""
    print(json.dumps({"measured": facts}), flush=True)
