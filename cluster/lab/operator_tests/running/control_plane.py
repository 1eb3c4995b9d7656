"""The cluster of one run: a `dev_cluster` that is forked, and that sends webhooks to loopback."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import multiprocessing
import secrets
import signal
import socket
from collections.abc import Iterator
from dataclasses import replace
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import numpy.ma  # noqa: F401 - The scheduler would import it in every run.
import uvloop

from actors.seams.network import SystemNetwork
from cluster.engine.system import linux
from cluster.handle.cluster import Cluster
from cluster.kubelet.simulated.nodes import Model
from cluster.lab.harness.dev import AUDIT_POLICY, DevProcess
from cluster.lab.harness.dev_server import ELECTION, HOST, DevServer
from cluster.lab.operator_tests.definition_file import OperatorTest
from cluster.lab.operator_tests.record import POLICY
from cluster.lab.operator_tests.running.isolation import API_NAMES

NODES, NODE = 5, Model(cpu="256", memory="1Ti", zones=("a", "b", "c"))
"""Enough for a scaled-up example whose pods avoid each other."""


class _Network(SystemNetwork):
    """The network of the components, which all run in this process."""

    def __init__(self, webhook_port: int) -> None:
        self._webhook_port = webhook_port
        self._api: tuple[int, Any] | None = None
        """The port and protocol factory of the API server, which is the first to listen."""

    async def listen(self, host: str, port: int, factory: Any, **options: Any) -> Any:
        listener = await super().listen(host, port, factory, **options)
        self._api = self._api or (listener.port, factory)
        return listener

    async def connect(self, host: str, port: int, factory: Any, **options: Any) -> Any:
        if (options.get("server_name") or "").endswith(".svc"):
            # Pods run no processes, so only the operator can be behind a webhook's Service.
            host, port = HOST, self._webhook_port
        elif self._api and (host, port) == (HOST, self._api[0]):
            # The TLS handshakes of all informers would take 40 % of a run's CPU time.
            loop, (client, server) = asyncio.get_running_loop(), socket.socketpair()
            await loop.connect_accepted_socket(self._api[1], server)
            return await loop.create_unix_connection(factory, sock=client)
        return await super().connect(host, port, factory, **options)


class _Server(DevServer):
    api_names = (*DevServer.api_names, *API_NAMES)

    def __init__(self, directory: Path, test: OperatorTest, port: int) -> None:
        super().__init__(directory)
        self._address, self._has_example = f"{HOST}:{port}", bool(test.example)
        self._seams = replace(self._seams, network=_Network(test.webhook_port))
        self._token = secrets.token_hex(16)

    def _api_server(self) -> dict[str, Any]:
        line = f"{self._token},admin,admin,system:masters\n"
        return super()._api_server() | {"token_file": self._file("tokens.csv", line.encode)}

    def _client(self) -> dict[str, Any]:
        return super()._client() | {"token": self._token}

    def _others(self, name: str) -> dict[str, Any]:
        settings = super()._others(name)
        if "election" in settings:  # Frequent renewals would keep the cluster from being idle.
            settings["election"] = ELECTION | {"retry_s": 60.0}
        if name == "controller-manager":
            settings["default_storage_class"] = self._has_example
        return settings

    async def serve(self, pipe: Connection) -> None:
        logging.disable()  # Controllers log about the faults and invalid objects of a test.
        linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL)
        await (self.start(NODES, NODE) if self._has_example else self.start(1))
        pipe.send("")
        while True:
            pipe.send(await self.obey(*await asyncio.to_thread(pipe.recv)))


class _ForkedProcess(DevProcess):
    def __init__(self, server: _Server) -> None:
        context = multiprocessing.get_context("fork")
        self._pipe, theirs = context.Pipe()
        self._process = context.Process(target=lambda: uvloop.run(server.serve(theirs)))
        self._process.start()
        theirs.close()
        self._pipe.recv()

    def _ask(self, *request: Any) -> Any:
        self._pipe.send(request)
        if (response := self._pipe.recv()) and isinstance(response, str):
            raise ValueError(response)
        return response

    def down(self) -> None:
        self._process.kill()
        self._process.join()


@contextlib.contextmanager
def forked_cluster(directory: Path, test: OperatorTest, port: int) -> Iterator[Cluster]:
    """Run a cluster for the block. The calling process must have only one thread."""
    policy = POLICY.replace("NAMESPACE", test.namespace)
    (directory / AUDIT_POLICY).write_text(policy, encoding="utf-8")
    process = _ForkedProcess(_Server(directory, test, port))
    try:
        yield Cluster(directory / "kubeconfig", process)
    finally:
        process.down()
