"""Repeated host power failures under load: `raykube up` must restore everything.

All processes of the cluster and its pods are killed at once, and mounts and networks are removed,
as in a reboot. Each round prints a JSON line with the recovery times of the API server and the
application, and any lost acknowledged writes. Exits with 1 if a write was lost.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import click

from actors.hosts import ray_head
from actors.seams import system_seams
from actors.tasks import alongside
from campaigns.workloads import PERIOD_S, Writer
from cluster.client.config import ClientConfig
from cluster.kubelet.runtimes import reap

LOAD_S, ANSWER_S = 5.0, 300.0
APPLICATION = Path(__file__).with_name("ledger.yaml")


@dataclass
class Ledger:
    """The application, and the lines that it has acknowledged."""

    url: str
    acknowledged: list[str] = field(default_factory=list)

    async def run(self) -> None:
        number = 0
        while True:
            number += 1
            line = f"{time.time():.6f} {number}"
            if await asyncio.to_thread(self.ask, line.encode()) is not None:
                self.acknowledged.append(line)
            await asyncio.sleep(PERIOD_S)

    def ask(self, line: bytes | None = None) -> str | None:
        """Send a request and return the response body, or None if there is no response."""
        try:
            with urllib.request.urlopen(self.url, line, timeout=5) as answer:
                return str(answer.read().decode())
        except OSError:
            return None


def power_cut(folder: str) -> int:
    """Kill all control plane and node processes, and return their number."""
    head = ray_head.load(folder)
    pids = ray_head.processes(head) if head is not None else []
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    for node in sorted(Path(folder, "nodes").iterdir()):
        reap.power_off(str(node))
        reap.halt(str(node), grace_s=0.0)
    return len(pids)


async def _load(folder: str, ledger: Ledger) -> Writer:
    """Write to the API and to the application, and cut the power during the load."""
    config = ClientConfig.from_kubeconfig(str(Path(folder, "kubeconfig")))
    writer = Writer(config, system_seams(), "default")
    async with alongside(writer.run(), ledger.run()):
        await asyncio.sleep(LOAD_S)
        await asyncio.to_thread(power_cut, folder)
    return writer


async def _once(folder: str, up: list[str], ledger: Ledger) -> dict[str, Any]:
    writer = await _load(folder, ledger)
    begun_s = time.monotonic()
    await asyncio.to_thread(subprocess.run, up, check=True)
    api_s = time.monotonic() - begun_s
    lines = await _lines(ledger)
    lost = set(ledger.acknowledged) - set(lines)
    missing = await writer.missing()
    await writer.close()
    return {
        "api_answers_s": round(api_s, 1),
        "application_answers_s": round(time.monotonic() - begun_s, 1),
        "writes": len(writer.acknowledged),
        "lines": len(ledger.acknowledged),
        "lost": len(missing) + len(lost),
    }


async def _lines(ledger: Ledger) -> list[str]:
    deadline_s = time.monotonic() + ANSWER_S
    while (text := await asyncio.to_thread(ledger.ask)) is None:
        if time.monotonic() > deadline_s:
            raise SystemExit(f"the application does not answer within {ANSWER_S:.0f} s")
        await asyncio.sleep(0.1)
    return text.splitlines()


def _deploy(folder: str) -> Ledger:
    kubectl = ["kubectl", "--kubeconfig", str(Path(folder, "kubeconfig"))]
    for words in (
        ["apply", "-f", str(APPLICATION)],
        ["rollout", "status", "deployment/ledger", f"--timeout={ANSWER_S:.0f}s"],
    ):
        subprocess.run([*kubectl, *words], check=True, stdout=sys.stderr)
    path = "jsonpath={.spec.clusterIP}"
    get = [*kubectl, "get", "service", "ledger", "-o", path]
    address = subprocess.run(get, check=True, capture_output=True, text=True).stdout
    return Ledger(f"http://{address}:8080/")


@click.command()
@click.argument("folder")
@click.option("--times", default=10, show_default=True)
def main(folder: str, times: int) -> None:
    ledger = _deploy(folder)
    name = os.path.basename(folder)
    up = [
        sys.executable,
        "-P",
        "-m",
        "cluster.cli",
        "up",
        "--name",
        name,
        "--quiet",
        "--wait",
        f"{ANSWER_S:.0f}s",
    ]
    lost = 0
    for number in range(1, times + 1):
        found = asyncio.run(_once(folder, up, ledger))
        click.echo(json.dumps({"reboot": number, **found}))
        lost += found["lost"]
    sys.exit(bool(lost))


if __name__ == "__main__":
    main()
