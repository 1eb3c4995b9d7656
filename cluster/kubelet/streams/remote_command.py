"""Copies data between a client and a remote command until either side finishes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from actors.seams.clock import Clock
from actors.tasks import alongside
from cluster.engine.interface.containers import RuntimeFailure
from cluster.engine.interface.interactive import Output, Running
from cluster.kubelet.streams import statuses
from cluster.kubelet.streams.client import ClientLeft, CommandClient

STREAMS_TIMEOUT_S = 30.0
PING_S = 10.0
GOODBYE_S = 600.0
"""How long a slow client may take to read the final output."""
UPLOAD_S = 30.0
"""How long a command may take to process its input after the client has disconnected."""


async def serve(
    client: CommandClient,
    start: Callable[[], Awaitable[Running]],
    clock: Clock,
    what: str,
    grace_s: float,
) -> None:
    """Run a command and send its final status. `what` names the operation in errors."""
    async with asyncio.timeout(STREAMS_TIMEOUT_S):
        await client.opened()
    try:
        running = await start()
    except RuntimeFailure as error:
        await _goodbye(client, statuses.failed(f"error {what}: {error.message}"))
        return
    has_input = running.stdin is not None
    try:
        status = statuses.exited(await carry(client, running, clock, grace_s))
    except RuntimeFailure as error:  # Some runtimes report start failures only at the end.
        status = statuses.failed(f"error {what}: {error.message}")
    finally:
        await running.close()
    await _goodbye(client, status, has_input=has_input)


async def _goodbye(
    client: CommandClient, status: statuses.Status, *, has_input: bool = False
) -> None:
    """Send the final status, and wait for the client to close the connection.

    Closing first could make the client lose output that is still in flight.
    """
    async with alongside(*([_discard(client)] if has_input else [])):
        await client.finish(status)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(GOODBYE_S):
                await client.left()


async def _discard(client: CommandClient) -> None:
    """Read and discard the client's input, so that a disconnect can still be detected."""
    while await client.read_input():
        pass


async def carry(client: CommandClient, running: Running, clock: Clock, grace_s: float) -> int:
    """Copy the streams and return the exit code.

    Raises ClientLeft if the command still runs `grace_s` after the client has disconnected.
    """
    ending: list[Coroutine[Any, Any, Any]] = [running.wait()]
    if running.stdout is not None:
        ending.append(_output(client, running.stdout, error=False, grace_s=grace_s))
    if running.stderr is not None:
        ending.append(_output(client, running.stderr, error=True, grace_s=grace_s))
    beside = [_sizes(client, running), _pings(client, clock)]
    if running.stdin is not None:
        beside.append(_input(client, running))
    async with alongside(*ending, client.left(), *beside) as tasks:
        ended, left = tasks[: len(ending)], tasks[len(ending)]
        while missing := [task for task in ended if not task.done()]:
            await asyncio.wait([*missing, left], return_when=asyncio.FIRST_COMPLETED)
            if left.done() and (await asyncio.wait(ended, timeout=grace_s))[1]:
                raise ClientLeft("the client disconnected before the command finished")
            for task in ended:
                if task.done():
                    task.result()
        code: int = ended[0].result()
    return code


async def _output(client: CommandClient, source: Output, *, error: bool, grace_s: float) -> None:
    """Copy output to the client. If that fails, discard it for `grace_s`, and then raise."""
    try:
        while data := await source.read():
            await client.write_output(data, error=error)
    except ConnectionError as failure:
        try:
            async with asyncio.timeout(grace_s):
                while await source.read():
                    pass
        except TimeoutError:
            raise failure from None


async def _input(client: CommandClient, running: Running) -> None:
    """Copy the client's input to the command's stdin. If stdin closes, discard further input."""
    assert running.stdin is not None
    with contextlib.suppress(ConnectionError):
        while data := await client.read_input():
            await running.stdin.write(data)
    running.stdin.close()
    await _discard(client)


async def _sizes(client: CommandClient, running: Running) -> None:
    while (size := await client.next_size()) is not None:
        running.resize(*size)


async def _pings(client: CommandClient, clock: Clock) -> None:
    """Ping the client periodically.

    While the client's input is not being read, only a failed write reveals a disconnect.
    """
    with contextlib.suppress(ConnectionError):
        while True:
            await clock.sleep(PING_S)
            await client.ping()
