"""Runs generated pods on a cluster with one node, and prints their raw observations as JSON.

The arguments are the seeds. The kubeconfig is `$PEER`, or else the user's.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import os
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TypeVar
from urllib.parse import urlencode

from fuzz.containers import facts, pods
from fuzz.containers.pods import PROGRAM, Case
from patience import seconds

from actors.seams import system_seams
from cluster.client import Client, ClientConfig, ClientError
from cluster.client.pod_exec import RemoteCommand
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.streaming.websocket import WebSocket

_NAMESPACE = "default"
_PODS = f"/api/v1/namespaces/{_NAMESPACE}/pods"
_AT_ONCE = 6
_DISCONNECT_S = 1.0
"""The time that a node gets to kill an abandoned command. No event marks that it will not."""
_STARTING = ("ContainerCreating", "PodInitializing")
Result = TypeVar("Result")


async def _until(
    read: Callable[[], Awaitable[Result]], check: Callable[[Result], object]
) -> Result:
    while not check(result := await read()):
        await asyncio.sleep(0.25)
    return result


def _has_finished(status: Object) -> bool:
    return status["phase"] in ("Succeeded", "Failed")


def _has_started_or_failed(status: Object) -> bool:
    containers = [*status.get("initContainerStatuses", ()), *status.get("containerStatuses", ())]
    reasons = [
        each["state"]["waiting"]["reason"] for each in containers if "waiting" in each["state"]
    ]
    is_stuck = any(reason not in _STARTING for reason in reasons)
    return is_stuck or _is_ready(status) or _has_finished(status)


def _is_ready(status: Object) -> bool:
    conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
    return conditions.get("Ready") == "True"


class _PodRun:
    def __init__(self, client: Client, case: Case) -> None:
        self._client = client
        self._case = case
        self.name = case.pod["metadata"]["name"]
        self.observed: Object = {}

    async def run(self, turn: asyncio.Semaphore) -> None:
        async with turn:
            await self._client.create("pods", self._case.pod, _NAMESPACE)
            try:
                async with asyncio.timeout(seconds(30)):
                    await self._observe()
            except (TimeoutError, ApiError, ClientError) as error:
                self.observed["error"] = f"{error!r}: {await self._status()}"
                print(f"{self.name}: {error!r} after {[*self.observed]}", file=sys.stderr)
            await self._client.delete("pods", self.name, _NAMESPACE, grace_period_s=1)
            patch = {"metadata": {"finalizers": None}}
            await self._client.patch("pods", self.name, patch, _NAMESPACE)

    async def _observe(self) -> None:
        first = self.observed["first"] = await _until(self._status, _has_started_or_failed)
        if not _is_ready(first):
            return
        self.observed["log"] = await _until(self._log, lambda log: "observed" in log)
        self.observed["exec"] = await self._output("exec", self._case.exec_streams)
        async with self._command("abandoned", self._case.exec_streams) as command:
            # Output that is still in flight at the disconnect can make containerd hang up.
            while (output := await command.read()) and not output[1].endswith(b"\n"):
                pass
        await asyncio.sleep(_DISCONNECT_S)
        self.observed["exec"] += await self._output("survivors")
        if self._case.ending == "deletion":
            await self._client.delete("pods", self.name, _NAMESPACE)
        else:
            with contextlib.suppress(ApiError):  # The command can die with its container.
                await self._output("finish")
        self.observed["last"] = await _until(self._status, _has_finished)

    async def _status(self) -> Object:
        return (await self._client.get("pods", self.name, _NAMESPACE))["status"]

    async def _log(self) -> str:
        response = await self._client.raw("GET", f"{_PODS}/{self.name}/log?container=main")
        return response.body.decode()

    async def _output(self, verb: str, streams: tuple[str, ...] = ()) -> str:
        text = b""
        async with self._command(verb, streams) as command:
            while output := await command.read():
                text += output[1]
        return text.decode()

    @contextlib.asynccontextmanager
    async def _command(self, verb: str, streams: tuple[str, ...]) -> AsyncIterator[RemoteCommand]:
        """Start a command as kubectl does, and drop the connection without a closing handshake."""
        query = {"container": "main", "command": [PROGRAM, verb]}
        query |= dict.fromkeys(("stdout", *streams), "true")
        headers = {
            "Connection": "Upgrade",
            "Upgrade": "websocket",
            "Sec-WebSocket-Version": "13",
            "Sec-WebSocket-Key": base64.b64encode(os.urandom(16)).decode(),
            "Sec-WebSocket-Protocol": "v5.channel.k8s.io",
        }
        target = f"{_PODS}/{self.name}/exec?{urlencode(query, doseq=True)}"
        with contextlib.closing(
            await self._client.stream("GET", target, headers=headers)
        ) as stream:
            yield RemoteCommand(WebSocket(stream.upgraded(), is_client=True), has_stdin=False)


async def _events(client: Client) -> list[Object]:
    """List the events once a later pod's event has arrived, since a kubelet sends them in order."""
    container = {"name": "main", "image": "fuzz.test/Invalid"}
    marker = {"metadata": {"name": "marker"}, "spec": {"containers": [container]}}
    await client.create("pods", marker, _NAMESPACE)
    selector = "involvedObject.name=marker,reason=InspectFailed"
    async with asyncio.timeout(seconds()):
        await _until(
            lambda: client.list("events", _NAMESPACE, field_selector=selector),
            lambda events: events["items"],
        )
    return (await client.list("events", _NAMESPACE))["items"]


async def observe(kubeconfig: str, seeds: list[int]) -> Object:
    client = Client(ClientConfig.from_kubeconfig(kubeconfig), system_seams())
    try:
        async with asyncio.timeout(seconds()):
            await _until(lambda: client.find("serviceaccounts", "default", _NAMESPACE), bool)
        named = {"metadata": {"name": "input"}}
        await client.create("configmaps", named | {"data": {"file": "text"}}, _NAMESPACE)
        await client.create("secrets", named | {"stringData": {"file": "secret"}}, _NAMESPACE)
        runs = {seed: _PodRun(client, pods.generate(seed)) for seed in seeds}
        turn = asyncio.Semaphore(_AT_ONCE)
        await asyncio.gather(*(each.run(turn) for each in runs.values()))
        reasons: dict[str, list[str]] = {}
        for event in await _events(client):
            reasons.setdefault(event["involvedObject"]["name"], []).append(event["reason"])
        (node,) = (await client.list("nodes"))["items"]
    finally:
        await client.close()
    observed = {seed: run.observed | {"events": reasons[run.name]} for seed, run in runs.items()}
    return {"host": facts.describe_host(node), "pods": observed}


if __name__ == "__main__":
    path = os.environ.get("PEER") or os.path.expanduser("~/.kube/config")
    json.dump(asyncio.run(observe(path, [*map(int, sys.argv[1:])])), sys.stdout)
