"""Two API servers that get the same load in turn: ours, in its own cluster, and a peer."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import http.client
import json
import os
import re
import statistics
import subprocess
import time
import urllib.parse
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from etcd import resident_bytes
from figures import tell
from watchers import watching
from whole import Whole, cpu_s, host_cpu_s

from actors.seams import system_seams
from actors.tls import unverified_context
from cluster.client import Client, ClientConfig

CONNECTIONS, HANDSHAKES = 64, 8
LONGEST_LIST_S = 60
QUIET_S = 0.5
WARM_UP_S = 1
"""Precedes each throughput measurement. TLS handshakes can take half of the first second."""
OTHERS = ("controller-manager-0", "controller-manager-1", "scheduler-0", "scheduler-1")
SCRIPT = Path(__file__).with_name("requests.lua")
JSON, MERGE = "application/json", "application/merge-patch+json"
Figures = dict[tuple[str, str], list[float]]
"""One value per round, keyed by name and unit."""
Turns = AsyncGenerator[float, None]
"""Sends loads to one server. It yields between loads, with the seconds to wait before the next."""


async def alternate(servers: list[Turns]) -> None:
    """Give the servers one turn each at a time, because a host's speed drifts within minutes."""
    try:
        while None not in (pauses_s := [await anext(turns, None) for turns in servers]):
            await asyncio.sleep(max(pauses_s))
    finally:
        for turns in servers:
            await turns.aclose()


class Side:
    """One of the two servers, with administrator credentials."""

    def __init__(self, kubeconfig: str, folder: Path) -> None:
        self.config, self.folder = ClientConfig.from_kubeconfig(kubeconfig), folder
        self._url = self.config.servers[0]
        parts = urllib.parse.urlsplit(self._url)
        self.place = str(parts.hostname), str(parts.port or 443)
        self._token, self.namespace = "", ""
        self._pids = _listening(int(self.place[1]), self.place[0])
        self.figures: Figures = defaultdict(list)

    async def prepare(self, namespace: str) -> None:
        """Create a namespace with its default service account, and a token for the load."""
        client = Client(self.config, system_seams(), "bench")
        self.namespace, account = namespace, {"apiVersion": "v1", "kind": "ServiceAccount"}
        await client.create("namespaces", named("v1", "Namespace", namespace))
        for name in ("default", "bench"):
            with_name = account | {"metadata": {"name": name, "namespace": namespace}}
            await client.patch(
                "serviceaccounts", name, with_name, namespace, kind="apply", force=True
            )
        rights = named("rbac.authorization.k8s.io/v1", "ClusterRoleBinding", namespace) | {
            "roleRef": {
                "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole",
                "name": "cluster-admin",
            },
            "subjects": [{"kind": "ServiceAccount", "name": "bench", "namespace": namespace}],
        }  # fmt: skip
        await client.create("clusterrolebindings.rbac.authorization.k8s.io", rights)
        asked = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": {}}
        token = await client.create(
            "serviceaccounts", asked, namespace, subresource="token", name="bench"
        )
        self._token = token["status"]["token"]
        await client.close()

    async def count(self, path: str) -> int:
        """Count the objects of a collection, including those of requests that wrk abandoned."""
        client = Client(self.config, system_seams(), "bench")
        try:
            return len(json.loads((await client.raw("GET", path)).body)["items"])
        finally:
            await client.close()

    def load(
        self,
        name: str,
        seconds: float,
        method: str,
        path: str,
        body: Any = "",
        *,
        limit: int = 10**9,
        connections: int = CONNECTIONS,
        per: int = 0,
        kind: str = "",
        accept: str = JSON,
        gzip: bool = False,
    ) -> int:
        """Send requests for a time, record the result as `name`, and return how many succeeded.

        A relative `path` is below the namespace's core API. With `per`, the time is recorded per
        object of a list of that length. `kind` is the body's media type.
        """
        if isinstance(body, bytes):
            (file := self.folder / "body").write_bytes(body)
            body = f"<{file}"
        text = body if isinstance(body, str) else json.dumps(body)
        kind = kind or (MERGE if method == "PATCH" else JSON)
        target = path if path.startswith("/") else f"/api/v1/namespaces/{self.namespace}/{path}"
        warm_up_s = WARM_UP_S if connections > 1 else 0
        if "$" in text:  # The load first reads the resourceVersion of each object.
            warm_up_s *= 2
        duration = f"-d{max(1, round(seconds)) + warm_up_s}s"
        load = ["wrk", "-t1", f"-c{connections}", duration, "--timeout=60s", "-s", str(SCRIPT)]
        load += [self._url, "--", method, target, text, kind, self._token]
        load += [str(limit), accept, str(warm_up_s), "gzip" if gzip else "identity"]
        _await_idle_host()
        with subprocess.Popen(load, stdout=subprocess.PIPE, text=True) as process:
            time.sleep(warm_up_s)
            used_s = self._cpu_s()
            said = process.communicate()[0]
        if process.returncode:
            raise RuntimeError(f"{method} {path}: wrk exited with {process.returncode}: {said}")
        found = json.loads(said.splitlines()[-1])
        answered: int = found["answered"] - found["failed"]
        if per and not found["answered"] and seconds < LONGEST_LIST_S:
            # A list that goes through a conversion webhook can take longer than the measurement.
            return self.load(
                name, 3 * seconds, method, path, connections=connections, per=per, accept=accept
            )
        # A few requests fail, because some of the pods were never created (see `made`).
        if (name and not answered) or found["failed"] > found["answered"] / 100:
            raise RuntimeError(f"{method} {path}: {said}")
        if not name:
            return answered
        if per:
            self.figures[name, "us an object"].append(found["p50_us"] / per)
        elif connections == 1:
            self.figures[name, "ms"].append(found["p50_us"] / 1e3)
        else:
            self.figures[name, "per s"].append(found["timed"] / found["timed_s"])
            used = (self._cpu_s() - used_s) / max(1, found["timed"])
            self.figures[f"CPU of {name}", "ms each"].append(used * 1e3)
        return answered

    def connect(self, name: str, seconds: float, *, with_certificate: bool) -> None:
        """Record the rate of requests with a full TLS handshake each, as kubectl sends them.

        wrk would resume its sessions, and has no client certificates.
        """
        context = unverified_context()  # With a CA, OpenSSL would send that too, unlike kubectl.
        # Go clients ignore the host's OpenSSL settings, which may prefer a much slower curve.
        context.set_ecdh_curve("prime256v1")
        headers = {"Authorization": f"Bearer {self._token}"}
        if with_certificate:
            context.load_cert_chain(*self._certificate_files().values())
            headers = {}

        def send_until(deadline_s: float) -> int:
            count = 0
            while time.monotonic() < deadline_s:
                connection = http.client.HTTPSConnection(":".join(self.place), context=context)
                with contextlib.closing(connection):
                    connection.request("GET", "/version", headers=headers)
                    response = connection.getresponse()
                    body = response.read()
                assert response.status == 200, body
                count += 1
            return count

        _await_idle_host()
        began_s, used_s = time.monotonic(), self._cpu_s()
        with ThreadPoolExecutor(HANDSHAKES) as threads:
            total = sum(threads.map(send_until, [began_s + seconds] * HANDSHAKES))
        self.figures[name, "per s"].append(total / (time.monotonic() - began_s))
        self.figures[f"CPU of {name}", "ms each"].append((self._cpu_s() - used_s) / total * 1e3)

    def _certificate_files(self) -> dict[str, str]:
        files = {"cert": f"{self.folder}/bench.crt", "key": f"{self.folder}/bench.key"}
        Path(files["cert"]).write_text(_pem(self.config.cert))
        Path(files["key"]).write_text(_pem(self.config.key))
        return files

    async def watch(
        self,
        name: str,
        target: str,
        watchers: int,
        objects: int,
        change: Callable[[], object],
        accept: str = JSON,
    ) -> None:
        """Record the rate of events that reach the watchers of some objects during `change`."""
        user = self._certificate_files()
        async with watching(self.folder, *self.place, user, target, watchers, accept) as reader:
            await reader.wait(watchers * objects)
            loop = asyncio.get_running_loop()
            changing = loop.run_in_executor(None, change)
            await reader.wait(reader.events + 1)  # The load first opens its connections.
            begun, begun_s = reader.events, loop.time()
            await changing
            last, last_s = -1, begun_s
            while reader.events != last:  # Wait until no more events arrive.
                last, last_s = reader.events, loop.time()
                await asyncio.sleep(QUIET_S)
        self.figures[name, "per s"].append((last - begun) / (last_s - begun_s))

    def note_memory(self, name: str) -> None:
        self.figures[name, "MB"].append(sum(map(resident_bytes, self._pids)) / 1e6)

    def priorities(self) -> set[tuple[int, int]]:
        """Return the nice values of each server process and of its session."""
        groups = {pid: Path(f"/proc/{pid}/autogroup") for pid in self._pids}
        return {
            (os.getpriority(os.PRIO_PROCESS, pid), int(group.exists() and _last_word(group)))
            for pid, group in groups.items()
        }

    def _cpu_s(self) -> float:
        return sum(map(cpu_s, self._pids))


def _await_idle_host() -> None:
    """Wait up to 5 s until both control planes have finished the work of earlier loads."""
    for _ in range(50):
        used_s = host_cpu_s()
        time.sleep(0.1)
        if host_cpu_s() - used_s < 0.05:
            return


def _last_word(file: Path) -> str:
    return f"0 {file.read_text()}".split()[-1]


def _pem(text: str) -> str:
    """Return PEM text, which a kubeconfig either embeds or names by its path."""
    return text if text.lstrip().startswith("-----BEGIN") else Path(text).read_text()


def named(version: str, kind: str, name: str) -> dict[str, Any]:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}}


def _listening(port: int, host: str) -> list[int]:
    """Return the PIDs that listen on this address."""
    shown = subprocess.run(["ss", "-Hltnp"], check=True, capture_output=True, text=True).stdout
    for place in (f"{host}:{port}", f"*:{port}", f"0.0.0.0:{port}"):
        if found := re.findall(rf" {re.escape(place)} .*pid=(\d+)", shown):
            return [int(pid) for pid in found]
    raise SystemExit(f"no process of this machine listens at {host}:{port}")


def _result(
    own: Figures, peer: Figures | None = None
) -> Iterator[tuple[str, str, float, float | None]]:
    for (name, unit), values in own.items():
        theirs = (peer or {}).get((name, unit))
        yield name, unit, statistics.median(values), statistics.median(theirs or [0]) or None


def parser(usage: str) -> argparse.ArgumentParser:
    """Return a parser with the options common to all API server benchmarks."""
    made = argparse.ArgumentParser(usage=usage)
    made.add_argument("--peer")
    made.add_argument("--seconds", type=float, default=4.0)
    made.add_argument("--alone", action="store_true")
    made.add_argument("--api-servers", type=int, default=1)
    return made


@contextlib.contextmanager
def sides(asked: argparse.Namespace, home: Path) -> Iterator[list[Side]]:
    """Yield our server and the peer, if any. Print the results on exit, even after Ctrl-C."""
    cluster = Whole(str(home))
    try:
        cluster.up("--nodes", "0", "--api-servers", str(asked.api_servers))
        for name in OTHERS if asked.alone else ():
            cluster.raykube("kill", name, "--hold", "1h")
        found = [Side(each, home) for each in (cluster.kubeconfig, asked.peer) if each]
        if len(priorities := {each for side in found for each in side.priorities()}) > 1:
            text = f"the servers' nice values (process, session) differ: {sorted(priorities)}"
            raise SystemExit(f"{text}; start the peer with the priority of this benchmark")
        try:
            yield found
        finally:
            for name, unit, own, theirs in _result(*(side.figures for side in found)):
                rounds = [
                    [round(v, 2) for v in side.figures.get((name, unit), ())] for side in found
                ]
                tell(name, unit, own, theirs, rounds=rounds)
    finally:
        cluster.raykube("down", "-q")
