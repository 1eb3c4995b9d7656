"""Runs your own controllers as a program with leader election.

The public import path is `raykube.controllers`, but importing this module directly still works. See
docs/reference/controllers.md.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import signal
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from actors.component import Config
from actors.seams import Seams, system_seams
from actors.tasks import alongside, end
from cluster.client import Client, ClientConfig, Elected, Informers
from cluster.controllers.accounts import Accounts
from cluster.controllers.framework import Context, Controller, Result, Runner, Watch
from cluster.machinery import meta
from cluster.machinery.resources import custom_resource
from cluster.machinery.status import ApiError

__all__ = [
    "ApiError",
    "Controller",
    "Manager",
    "Program",
    "Result",
    "Watch",
    "custom_resource",
    "main",
    "meta",
    "run_controllers",
]


async def run_controllers(controllers: Iterable[Controller]) -> None:
    """Run controllers until cancelled. Reconcile errors are retried; a crash stops them all."""
    async with asyncio.TaskGroup() as group:
        for controller in controllers:
            group.create_task(Runner(controller).run(), name=controller.name)


class Manager(Elected):
    """Runs controllers in whichever replica with the same name wins the leader election.

    The config holds the settings of `Elected`, and any settings that the controllers read from
    `context.config`. With `use_service_account_credentials`, each controller uses its own service
    account.
    """

    compact_caches = False
    """Whether cached pods and nodes share their equal parts. See `Informer`."""

    def __init__(self, name: str, kinds: Sequence[type[Controller]]) -> None:
        super().__init__()
        self.lease_name = name
        self._kinds = kinds
        self._running: list[Controller] = []
        self._informers: Informers | None = None
        self._accounts: Accounts | None = None

    async def start(self, seams: Seams, config: Config) -> None:
        self._config = dict(config)
        await super().start(seams, config)

    def facts(self) -> Mapping[str, Any]:
        return {c.name: {**vars(c.metrics), "queued": len(c.queue)} for c in self._running}

    def cached_objects(self) -> int:
        return self._informers.cached_objects() if self._informers is not None else 0

    def write_problem(self) -> str:
        return self._accounts.problem() if self._accounts is not None else ""

    def metrics(self) -> Iterable[str]:
        for controller in self._running:
            yield from controller.lines()

    async def lead(self, client: Client) -> None:
        """Run the controllers with new informers, so that a new leader never acts on a stale
        cache.
        """
        informers = self._informers = Informers(client, compact=self.compact_caches)
        try:
            await self.work(Context(client, self._seams, informers, self._config), self._kinds)
        finally:
            self._running, self._informers = [], None
            await informers.stop()

    async def work(self, context: Context, kinds: Sequence[type[Controller]]) -> None:
        """Instantiate the controller classes in `kinds`, and run them until cancelled."""
        accounts = self._accounts = Accounts(context.client, context.seams)
        own = {
            kind: kind.account
            for kind in kinds
            if context.config.get("use_service_account_credentials")
        }
        renewal = self._tasks.keep("tokens", accounts.run)
        try:
            await accounts.open(filter(None, own.values()))
            self._running = [
                kind(_acting(context, accounts, own[kind]) if own.get(kind) else context)
                for kind in kinds
            ]
            await run_controllers(self._running)
        finally:
            self._accounts = None
            await end(renewal)
            await accounts.close()


Program = Manager
"""The former name of `Manager`, kept for compatibility."""


def _acting(context: Context, accounts: Accounts, account: str) -> Context:
    return dataclasses.replace(context, client=accounts.client(account))


def main(name: str, *kinds: type[Controller], kubeconfig: str = "", **config: Any) -> None:
    """Run controllers until SIGINT or SIGTERM, then release the lease immediately.

    `kubeconfig` is a file path. The default is $KUBECONFIG, then ~/.kube/config.
    """
    path = kubeconfig or os.environ.get("KUBECONFIG") or os.path.expanduser("~/.kube/config")
    asyncio.run(_run(Manager(name, kinds), {**config, "kubeconfig": path}))


async def _run(manager: Manager, config: Config) -> None:
    client = ClientConfig.from_kubeconfig(config["kubeconfig"])
    identity = f"{os.uname().nodename}-{os.getpid()}"
    ended = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, ended.set)
    given = {"name": identity, "client": vars(client), **config}
    await manager.start(system_seams(), given)
    try:
        async with alongside(ended.wait()) as signals:
            await asyncio.wait([*signals, manager.task], return_when=asyncio.FIRST_COMPLETED)
    finally:
        failed = manager.task.done()
        await manager.stop()
    if failed:
        with contextlib.suppress(asyncio.CancelledError):
            manager.task.result()
