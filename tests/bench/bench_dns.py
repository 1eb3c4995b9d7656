"""Cluster DNS compared with unbound: Service queries per second, each with one thread.

usage: scripts/bench dns [--services 1000] [--seconds 5] [--rounds 3]
"""

from __future__ import annotations

import argparse
import asyncio
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import dnslib
from figures import tell

from actors.seams import system_seams
from cluster.dns import zone
from cluster.dns.server import DnsServer, Responder
from cluster.dns.upstream import Upstream

HOST, OWN_PORT, PEER_PORT = "127.77.0.10", 5301, 5302
DOMAIN = "cluster.local"
_CONFIG = """server:
  interface: {host}@{port}
  num-threads: 1
  username: ""
  chroot: ""
  directory: "{folder}"
  pidfile: ""
  use-syslog: no
  do-daemonize: no
  local-zone: "{domain}." static
{records}
remote-control:
  control-enable: no
"""


def names(count: int) -> dict[str, str]:
    """Return Service DNS names and their addresses."""
    return {
        f"service-{number}.default.svc.{DOMAIN}": f"10.17.{number // 250}.{number % 250 + 1}"
        for number in range(count)
    }


async def serve(count: int) -> None:
    services = [
        {
            "metadata": {"namespace": "default", "name": n.partition(".")[0]},
            "spec": {"clusterIP": a},
        }
        for n, a in names(count).items()
    ]
    known, seams = zone.build(services, [], DOMAIN), system_seams()
    await DnsServer()._listen(seams, HOST, OWN_PORT, Responder(lambda: known, Upstream(seams, [])))
    await asyncio.Event().wait()


def unbound(folder: Path, count: int) -> list[str]:
    records = "\n".join(f'  local-data: "{n}. 30 A {a}"' for n, a in names(count).items())
    config = folder / "unbound.conf"
    places = {"host": HOST, "port": PEER_PORT, "folder": folder, "domain": DOMAIN}
    config.write_text(_CONFIG.format(records=records, **places))
    return ["unbound", "-d", "-c", str(config)]


@contextmanager
def running(command: list[str], port: int, name: str) -> Iterator[None]:
    process = subprocess.Popen(command)
    try:
        query = dnslib.DNSRecord.question(name)
        while process.poll() is None:
            try:
                query.send(HOST, port, timeout=1)
                break
            except OSError:
                time.sleep(0.05)
        yield
    finally:
        process.kill()
        process.wait()


def per_second(port: int, queries: Path, seconds: int) -> float:
    """Measure queries per second. Raises ValueError if a response was lost or wrong."""
    load = ["dnsperf", "-s", HOST, "-p", str(port), "-d", str(queries), "-l", str(seconds)]
    said = subprocess.run([*load, "-q", "100"], capture_output=True, text=True, check=True).stdout
    codes = re.findall(r"Response codes:\s+NOERROR \d+ \(100.00%\)", said)
    lost = re.search(r"Queries lost:\s+(\d+)", said)
    if not codes or lost is None or int(lost[1]):
        raise ValueError(said)
    return float(re.findall(r"Queries per second:\s+([\d.]+)", said)[0])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--services", type=int, default=1000)
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--serve", action="store_true", help=argparse.SUPPRESS)
    asked = parser.parse_args()
    if asked.serve:
        asyncio.run(serve(asked.services))
        return
    own = [sys.executable, __file__, "--serve", "--services", str(asked.services)]
    with tempfile.TemporaryDirectory() as made:
        folder, every = Path(made), names(asked.services)
        queries = folder / "queries"
        queries.write_text("".join(f"{name} A\n{name} AAAA\n" for name in every))
        first = next(iter(every))
        with (
            running(own, OWN_PORT, first),
            running(unbound(folder, asked.services), PEER_PORT, first),
        ):
            rounds = [
                [per_second(port, queries, asked.seconds) for port in (OWN_PORT, PEER_PORT)]
                for _ in range(asked.rounds)
            ]
    ours, theirs = (statistics.median(figures) for figures in zip(*rounds, strict=True))
    tell("DNS queries of Services by UDP", "queries/s", ours, theirs)


if __name__ == "__main__":
    main()
