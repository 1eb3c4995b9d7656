"""Runs Experiment objects from the API, and writes their status and events.

Requests are retried, because an experiment may have just killed the API server.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable

from actors.tasks import alongside, wait_for
from cluster.client import Client, ClientError
from cluster.client.events import EventRecorder
from cluster.lab.chaos.execution import Request
from cluster.lab.chaos.runner import Tell
from cluster.lab.chaos.spec import experiment as experiments
from cluster.lab.results.claims import PASSED, UNDECIDED
from cluster.lab.results.records import Result
from cluster.machinery import meta
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
EXPERIMENTS = Resource(
    group="chaos.raykube.dev", version="v1alpha1", plural="experiments", kind="Experiment",
    namespaced=False, singular="experiment", short_names=(), categories=(), verbs=(),
    subresources=(),
)  # fmt: skip
POLL_S, STATUS_TRIES, EVENTS_S = 1.0, 120, 10.0
COMPONENT, RUNNING, INVALID = "raykube-chaos", "Running", "Invalid"
ABANDONED = "the controller exited during the run; to run it again, delete it and apply it again"
NO_COMMANDS = (
    "check {} runs code on the host, which is turned off. An administrator can allow it with "
    "`raykube chaos enable --allow-commands`"
)

Perform = Callable[[Request, Tell], Awaitable[Result]]
"""Runs an experiment and returns its result, also if it is cancelled."""


async def define(client: Client, crd: Object) -> None:
    await client.patch(DEFINITIONS, meta.name(crd), crd, kind="apply", force=True)


async def next_waiting(client: Client) -> Object | None:
    """Return the oldest Experiment whose current spec has not been run to completion, or None."""
    waiting = [obj for obj in (await client.list(EXPERIMENTS))["items"] if _is_waiting(obj)]
    return min(waiting, key=lambda obj: str(obj["metadata"]["creationTimestamp"]), default=None)


def _is_waiting(obj: Object) -> bool:
    is_deleted = "deletionTimestamp" in obj["metadata"]
    return not is_deleted and _phase(obj) in ("", RUNNING)


def _phase(obj: Object) -> str:
    """Return the Experiment's phase if its status belongs to the current generation.

    A status from an older release has no `observedGeneration`, and is treated as current.
    """
    status, generation = obj.get("status") or {}, obj["metadata"]["generation"]
    is_current = status.get("observedGeneration", generation) == generation
    return str(status.get("phase", "")) if is_current else ""


async def run(client: Client, obj: Object, perform: Perform, *, allow_commands: bool) -> None:
    """Run an Experiment and write its verdict. The caller must hold the lock `runs.turn`.

    The run ends early if the object is deleted or its spec changes.
    """
    try:
        status = await _outcome(client, obj, perform, allow_commands)
    except asyncio.CancelledError:
        with contextlib.suppress(TimeoutError):
            status = {"phase": UNDECIDED, "reasons": [ABANDONED]}
            await wait_for(_set_status(client, obj, status), EVENTS_S)
        raise
    await _set_status(client, obj, status)


async def _outcome(client: Client, obj: Object, perform: Perform, allow_commands: bool) -> Object:
    if _phase(obj) == RUNNING:
        return {"phase": UNDECIDED, "reasons": [ABANDONED]}
    try:
        found = experiments.read(obj)
    except ValueError as error:
        return {"phase": INVALID, "reasons": [str(error)]}
    if refused := [c.name for c in found.checks if c.runs_code and not allow_commands]:
        return {"phase": INVALID, "reasons": [*map(NO_COMMANDS.format, refused)]}
    if found.runs_code_in_pods and not allow_commands:
        reason = "workloads and where.exec need `raykube chaos enable --allow-commands`"
        return {"phase": INVALID, "reasons": [reason]}
    if found.acts_outside_cluster and not allow_commands:
        reason = "Python steps and target.actors need `raykube chaos enable --allow-commands`"
        return {"phase": INVALID, "reasons": [reason]}
    seed = (
        client.seams.randomness.randrange(experiments.SEEDS) if found.seed is None else found.seed
    )
    await _set_status(client, obj, {"phase": RUNNING, "seed": seed})
    request = Request(found, seed, yaml_codec.encode(obj), f"kubectl apply -f {found.name}.yaml")
    return {"seed": seed} | await _perform(client, obj, request, perform)


async def _perform(client: Client, obj: Object, request: Request, perform: Perform) -> Object:
    async with _recorder(client) as events:
        work = perform(request, lambda line: events.event(obj, "Normal", "Fault", line.strip()))
        async with alongside(work, _until_changed(client, obj)) as (running, changed):
            changed.add_done_callback(lambda _: running.cancel())
            await asyncio.wait([running])
            if running.cancelled():
                return {"phase": UNDECIDED, "reasons": ["the run was stopped before it was judged"]}
            result = running.result()
    same = {name: result.get(name) for name in ("reasons", "figures", "run")}
    return {"phase": result["verdict"], **same}


async def _until_changed(client: Client, obj: Object) -> None:
    while True:
        await asyncio.sleep(POLL_S)
        with contextlib.suppress(ApiError, ClientError):
            found = (await client.find(EXPERIMENTS, meta.name(obj)) or {}).get("metadata", {})
            fields = ("uid", "generation", "deletionTimestamp")
            if any(found.get(name) != obj["metadata"].get(name) for name in fields):
                return


async def _set_status(client: Client, obj: Object, status: Object) -> None:
    """Replace the status and record an event. An object that was deleted or replaced is skipped."""
    await _announce(client, obj, status)
    cleared = dict.fromkeys(("reasons", "figures", "run", "seed"))
    whole = cleared | status | {"observedGeneration": obj["metadata"]["generation"]}
    patch = {"metadata": {"uid": obj["metadata"]["uid"]}, "status": whole}
    for _ in range(STATUS_TRIES):
        try:
            await client.patch(EXPERIMENTS, meta.name(obj), patch, subresource="status")
            return
        except (ApiError, ClientError) as error:
            if isinstance(error, ApiError) and error.code in (404, 409, 422):
                return
            problem = str(error)
            await asyncio.sleep(POLL_S)
    text = "failed to write the phase %s to the status of Experiment %s: %s"
    log.error(text, status["phase"], meta.name(obj), problem)


async def _announce(client: Client, obj: Object, status: Object) -> None:
    """Record a Kubernetes event for an Experiment's new phase.

    This uses a new event recorder, because the recorder that reports faults may have reached its
    rate limit.
    """
    phase, reasons = status["phase"], "; ".join(status.get("reasons", ()))
    good = {
        RUNNING: f"started with seed {status.get('seed')}",
        PASSED: "every check held and every fault took effect",
    }
    async with _recorder(client) as events:
        events.event(obj, "Normal" if phase in good else "Warning", phase, good.get(phase, reasons))


@contextlib.asynccontextmanager
async def _recorder(client: Client) -> AsyncIterator[EventRecorder]:
    events = EventRecorder(client, client.seams, COMPONENT)
    events.start()
    try:
        yield events
        with contextlib.suppress(TimeoutError):
            await wait_for(events.flush(), EVENTS_S)
    finally:
        await events.stop()
