"""Runs your own controllers as a program, with a leader among its replicas.

Users import it as `raykube.controllers`, and older programs by this path: see docs/controllers.md.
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
    """Until cancelled. An error that a controller met is retried; a defect of one ends all."""
    async with asyncio.TaskGroup() as group:
        for controller in controllers:
            group.create_task(Runner(controller).run(), name=controller.name)


class Manager(Elected):
    """Replicas of the same name elect one that works.

    Config: `Elected`'s, `use_service_account_credentials` (whether each controller acts as its own
    account), and what the controllers read from `context.config`.
    """

    def __init__(self, name: str, kinds: Sequence[type[Controller]]) -> None:
        super().__init__()
        self.lease_name = name
        self._kinds = kinds
        self._running: list[Controller] = []

    async def start(self, seams: Seams, config: Config) -> None:
        self._config = dict(config)
        await super().start(seams, config)

    def facts(self) -> Mapping[str, Any]:
        return {c.name: {**vars(c.metrics), "queued": len(c.queue)} for c in self._running}

    def metrics(self) -> Iterable[str]:
        for controller in self._running:
            yield from controller.lines()

    async def lead(self, client: Client) -> None:
        """With informers of its own term: a new leader must not decide on an old view."""
        informers = Informers(client)
        try:
            await self.work(Context(client, self._seams, informers, self._config), self._kinds)
        finally:
            self._running = []
            await informers.stop()

    async def work(self, context: Context, kinds: Sequence[type[Controller]]) -> None:
        """Run controllers of these kinds, until cancelled."""
        accounts = Accounts(context.client, context.seams)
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
            await end(renewal)
            await accounts.close()


Program = Manager
"""Its older name, which programs of users have."""


def _acting(context: Context, accounts: Accounts, account: str) -> Context:
    return dataclasses.replace(context, client=accounts.client(account))


def main(name: str, *kinds: type[Controller], kubeconfig: str = "", **config: Any) -> None:
    """Run them until SIGINT or SIGTERM, then hand over to another replica at once.

    `kubeconfig`: a file; by default $KUBECONFIG, then ~/.kube/config.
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
