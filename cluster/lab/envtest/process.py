"""Runs `etcd` or `kube-apiserver` until it receives SIGTERM or its parent process exits."""

from __future__ import annotations

import asyncio
import gc
import importlib
import logging
import os
import signal
from collections.abc import Sequence

import uvloop

from actors import collector
from actors.tasks import wait_for
from cluster.lab.envtest import options

log = logging.getLogger(__name__)

PARENT_CHECK_S = 0.2
_MODULES = {"etcd": "cluster.lab.envtest.etcd", "kube-apiserver": "cluster.lab.envtest.api_server"}


class Lifetime:
    """Detects when the program should stop.

    It polls for the parent's exit, because PR_SET_PDEATHSIG would also fire when one of the
    parent's Go threads exits.
    """

    def __init__(self, parent: int) -> None:
        self._parent = parent
        self._signalled = asyncio.Event()
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            asyncio.get_running_loop().add_signal_handler(number, self._signalled.set)

    @property
    def orphaned(self) -> bool:
        return os.getppid() != self._parent

    @property
    def over(self) -> bool:
        return self._signalled.is_set() or self.orphaned

    async def wait(self) -> None:
        while not self.over:
            try:
                await wait_for(self._signalled.wait(), PARENT_CHECK_S)
            except TimeoutError:
                continue


def run(program: str, parent: int, words: Sequence[str]) -> int:
    """Run the named program until it is stopped, and return its exit code."""
    logging.basicConfig(format=f"%(asctime)s {program} %(levelname)s %(message)s")
    collector.calm()
    with collector.paused():
        module = importlib.import_module(_MODULES[program])
        gc.freeze()  # Collections need not scan the modules.

    async def serve() -> None:
        await module.serve(words, options.read(os.environ), Lifetime(parent))

    try:
        uvloop.new_event_loop().run_until_complete(serve())
    except (ValueError, OSError) as error:
        log.error("failed to start: %s", error)
        return 1
    return 0
