"""Writes to a cluster until standard input closes, then prints the outcome of the writes.

usage: writing.py KUBECONFIG NAMESPACE. The first output line signals that writing has begun.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time

from actors.seams import system_seams
from actors.tasks import alongside
from campaigns.workloads import Writer
from cluster.client import ClientConfig

PERIOD_S, PATIENCE_S = 0.1, 120.0


async def main(kubeconfig: str, namespace: str) -> None:
    writer = Writer(ClientConfig.from_kubeconfig(kubeconfig), system_seams(), namespace)
    async with alongside(writer.run(PERIOD_S)):
        await _next_write(writer)
        print("writing", flush=True)
        await asyncio.to_thread(sys.stdin.read)
        await _next_write(writer)  # an outage is measured when it ends
    counts = {"acknowledged_writes": len(writer.acknowledged), "lost": len(await writer.missing())}
    print(json.dumps({**counts, "writes_gap_s": writer.outages.longest_gap_s}))
    await writer.close()


async def _next_write(writer: Writer) -> None:
    now_s = time.monotonic()
    async with asyncio.timeout(PATIENCE_S):
        while writer.outages.last_success < now_s:
            await asyncio.sleep(PERIOD_S)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
