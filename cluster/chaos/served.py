"""Experiments as objects of the API: the next one to run, its status and its events.

Calls wait for the API server, which an experiment may just have killed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from importlib import resources

from actors.seams import system_seams
from actors.tasks import alongside
from cluster.chaos import experiment as experiments
from cluster.chaos.runner import Tell
from cluster.chaos.verdict import PASSED, UNDECIDED, Row
from cluster.client import Client, ClientConfig, ClientError
from cluster.client.events import EventRecorder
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
LOOK_S, STATUS_TRIES, EVENTS_S = 1.0, 120, 10.0
COMPONENT, RUNNING = "raykube-chaos", "Running"
ABANDONED = "`raykube chaos serve` ended during the run: delete it, and apply it again"

Perform = Callable[[Object, int, Tell], Awaitable[Row]]
"""Runs an Experiment with a seed and returns its result, also if it is cancelled."""


async def run_next(kubeconfig: str, perform: Perform) -> None:
    """The oldest that has not been run; waits for one. To delete it ends its faults."""
    client = Client(ClientConfig.from_kubeconfig(kubeconfig), system_seams(), COMPONENT)
    try:
        obj = await _next(client)
        await _set_status(client, obj, await _outcome(client, obj, perform))
    finally:
        await client.close()


async def _next(client: Client) -> Object:
    while True:
        try:
            await _define(client)
            while not (waiting := await _unfinished(client)):  # noqa: ASYNC110 - they are few
                await asyncio.sleep(LOOK_S)
            return min(waiting, key=lambda obj: str(obj["metadata"]["creationTimestamp"]))
        except (ApiError, ClientError) as error:
            if isinstance(error, ApiError) and error.code in (400, 403, 422):
                raise
            await asyncio.sleep(LOOK_S)  # no server, or the definition is not served yet


async def _define(client: Client) -> None:
    text = resources.files(__package__).joinpath("definition.yaml").read_bytes()
    definition = yaml_codec.decode(text)
    await client.patch(DEFINITIONS, meta.name(definition), definition, kind="apply", force=True)


async def _unfinished(client: Client) -> list[Object]:
    found = (await client.list(EXPERIMENTS))["items"]
    return [obj for obj in found if _phase(obj) in ("", RUNNING)]


def _phase(obj: Object) -> str:
    return str((obj.get("status") or {}).get("phase", ""))


async def _outcome(client: Client, obj: Object, perform: Perform) -> Object:
    """Its last status."""
    if _phase(obj) == RUNNING:  # there is one server for a cluster
        return {"phase": UNDECIDED, "reasons": [ABANDONED]}
    try:
        given = experiments.read(obj).seed
    except ValueError as error:
        return {"phase": "Invalid", "reasons": [str(error)]}
    seed = client.seams.randomness.randrange(experiments.SEEDS) if given is None else given
    await _set_status(client, obj, {"phase": RUNNING, "seed": seed})
    return await _run(client, obj, seed, perform)


async def _run(client: Client, obj: Object, seed: int, perform: Perform) -> Object:
    async with _recorder(client) as events:
        work = perform(obj, seed, lambda line: events.event(obj, "Normal", "Fault", line.strip()))
        async with alongside(work, _gone(client, obj)) as (running, gone):
            gone.add_done_callback(lambda _: running.cancel())
            try:
                result = await running
            except asyncio.CancelledError:
                return {"phase": UNDECIDED, "reasons": ["it was stopped before it was judged"]}
    figures = result.get("figures")
    return {"phase": result["verdict"], "reasons": result["reasons"], "figures": figures}


async def _gone(client: Client, obj: Object) -> None:
    while True:
        await asyncio.sleep(LOOK_S)
        with contextlib.suppress(ApiError, ClientError):
            found = await client.find(EXPERIMENTS, meta.name(obj))
            if found is None or found["metadata"]["uid"] != obj["metadata"]["uid"]:
                return


async def _set_status(client: Client, obj: Object, status: Object) -> None:
    """With an event. One that was deleted or replaced meanwhile is no failure."""
    await _announce(client, obj, status)
    patch = {"metadata": {"uid": obj["metadata"]["uid"]}, "status": status}
    for _ in range(STATUS_TRIES):
        try:
            await client.patch(EXPERIMENTS, meta.name(obj), patch, subresource="status")
            return
        except (ApiError, ClientError) as error:
            if isinstance(error, ApiError) and error.code in (404, 409, 422):
                return
            problem = str(error)
            await asyncio.sleep(LOOK_S)
    log.error(
        "%s is %s, but its status cannot say so: %s", meta.name(obj), status["phase"], problem
    )


async def _announce(client: Client, obj: Object, status: Object) -> None:
    """By a recorder of its own: that of the faults may have reached its limit for one object."""
    phase, reasons = status["phase"], "; ".join(status.get("reasons", ()))
    good = {RUNNING: f"started with seed {status.get('seed')}", PASSED: "every check has held"}
    async with _recorder(client) as events:
        events.event(obj, "Normal" if phase in good else "Warning", phase, good.get(phase, reasons))


@contextlib.asynccontextmanager
async def _recorder(client: Client) -> AsyncIterator[EventRecorder]:
    events = EventRecorder(client, client.seams, COMPONENT)
    events.start()
    try:
        yield events
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(events.flush(), EVENTS_S)
    finally:
        await events.stop()
