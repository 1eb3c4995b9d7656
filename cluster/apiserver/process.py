"""Runs one API server as a plain process: `python -m cluster.apiserver.process CONFIG.json`.

This is for fault tests, benchmarks and debugging. In a cluster, an actor runs `ApiServer`. The
process prints "serving ADDRESS" once it listens, and shuts down gracefully on SIGTERM or SIGINT.
"""

from __future__ import annotations

import asyncio
import json
import logging
import pathlib
import signal
import sys

import uvloop

from actors import collector
from actors.seams import system_seams
from cluster.apiserver.server import ApiServer


async def run(config_path: str) -> None:
    collector.calm()
    config = json.loads(pathlib.Path(config_path).read_text(encoding="utf-8"))
    stopping = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    server = ApiServer()
    await server.start(system_seams(), config)
    print(f"serving {server.address}", flush=True)
    await stopping.wait()
    await server.stop()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    uvloop.install()
    asyncio.run(run(sys.argv[1]))
