"""Runs one member as a plain process: `python -m raftstore.process CONFIG.json`.

This is for tests and debugging; a cluster runs `Member` in an actor. If the config has the key
`gateway` (see `gateway.server`), the process also serves etcd's protocol. The process prints
"serving ADDRESS" when it is ready, and exits on SIGTERM or SIGINT. The exit status is 1 if the
member failed.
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
from actors.seams import Seams, system_seams
from actors.tasks import wait_for
from raftstore.gateway.server import Gateway
from raftstore.member import Member

CHECK_S = 0.5


async def run(config_path: str, seams: Seams | None = None) -> int:
    """Run a store member until it is stopped.

    To inject faults, pass `seams` with a replacement clock, network or disk.
    """
    collector.calm()
    seams = seams or system_seams()
    config = json.loads(pathlib.Path(config_path).read_text(encoding="utf-8"))
    beside = config.pop("gateway", None)
    stopping = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    member = Member()
    await member.start(seams, config)
    gateway = Gateway()
    if beside is not None:
        await gateway.start(seams, beside)
    print(f"serving {member.address}", flush=True)
    while not stopping.is_set() and not member.failed:
        try:
            await wait_for(stopping.wait(), CHECK_S)
        except TimeoutError:
            continue
    if member.failed:
        print(f"stopped: {member.failure}", file=sys.stderr, flush=True)
    await gateway.stop()
    await member.stop()
    return int(member.failed)


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    uvloop.install()
    sys.exit(asyncio.run(run(sys.argv[1])))
