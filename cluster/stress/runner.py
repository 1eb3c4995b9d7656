"""Carries out a stress test on a cluster whose simulated nodes are there."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable

from actors.seams import system_seams
from actors.tasks import Tasks
from cluster.chaos.verdict import Observed, Row
from cluster.client import Client, ClientConfig, ClientError
from cluster.machinery.status import ApiError
from cluster.stress import faults, verdict
from cluster.stress.load import NAMESPACE, Load, Plan
from cluster.stress.profile import Profile

TELL_S, LOOK_S, SETTLE_S = 5.0, 0.1, 60.0
REQUEST_S = 60.0


async def run(kubeconfig: str, plan: Plan, profile: Profile, say: Callable[[str], None]) -> Row:
    """The result, also of a test that is stopped by hand. Raises ApiError, ClientError or
    TimeoutError if it could not begin: a namespace that is there already is somebody else's."""
    config = ClientConfig.from_kubeconfig(kubeconfig)
    client = Client(config, system_seams(), "raykube-stress", timeout_s=REQUEST_S)
    try:
        await client.create("namespaces", {"metadata": {"name": NAMESPACE}})
        try:
            await _await_account(client)
            return await _judged(client, plan, profile, say)
        finally:
            with contextlib.suppress(ApiError, ClientError):
                await client.delete("namespaces", NAMESPACE)
    finally:
        await client.close()


async def _judged(client: Client, plan: Plan, profile: Profile, say: Callable[[str], None]) -> Row:
    load, tasks, experiment = Load(client, plan), Tasks(), None
    seen, begun = Observed(time.monotonic()), {"begunUnixSeconds": round(time.time(), 3)}
    tasks.keep("stress", lambda: _tell(load, say))
    try:
        experiment = await _play(load, plan, tasks)
    except asyncio.CancelledError:
        seen.interrupted = True
    finally:
        await tasks.stop()
    seen.ended_s, seen.calls, seen.crashed = time.monotonic(), load.calls, [*tasks.failures.counts]
    result = verdict.judge(plan, profile, load, seen) | begun
    return faults.joined(result, experiment) if experiment else result


async def _play(load: Load, plan: Plan, tasks: Tasks) -> Row | None:
    """The result of the plan's experiment."""
    for work in (load.follow, load.read, load.list, *([load.watch] * plan.watchers)):
        tasks.keep("stress", work)
    await load.fill()
    await _until_ready(load)
    load.begin_steady_state()
    tasks.keep("stress", load.churn)
    if plan.experiment:
        return await faults.run(plan.experiment)
    await asyncio.sleep(plan.duration_s)
    return None


async def _await_account(client: Client) -> None:
    """Pods need the one that controllers make."""
    async with asyncio.timeout(SETTLE_S):
        while await client.find("serviceaccounts", "default", NAMESPACE) is None:  # noqa: ASYNC110
            await asyncio.sleep(LOOK_S)


async def _until_ready(load: Load) -> None:
    """The churn begins with all pods there, or after a minute without a new one."""
    last, since_s = -1, time.monotonic()
    while load.starting and time.monotonic() - since_s < SETTLE_S:
        if load.starting != last:
            last, since_s = load.starting, time.monotonic()
        await asyncio.sleep(LOOK_S)


async def _tell(load: Load, say: Callable[[str], None]) -> None:
    while True:
        before, received = len(load.calls), load.received_bytes
        await asyncio.sleep(TELL_S)
        asked = (len(load.calls) - before) / TELL_S
        watched = (load.received_bytes - received) / TELL_S / 1e6
        say(
            f"{load.pods} pods, {load.starting} of them starting; {asked:.0f} requests/s, "
            f"{watched:.1f} MB/s to watchers, {len(load.failed)} failed"
        )
