"""Creates a run's namespace, and removes the faults and objects that belong to the run."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial

from actors.errors import ActorError
from actors.injection import Injection
from actors.injection.inject import HEAL
from cluster.client import Client, ClientError
from cluster.lab.chaos.faults import actor_actions, draining
from cluster.lab.chaos.faults.components import RunningComponents
from cluster.lab.chaos.faults.evidence import Occurrence
from cluster.lab.chaos.load.clients import NAMESPACE
from cluster.lab.chaos.spec.action_types import InProcess
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.lab.results.runs import Run
from cluster.machinery import meta
from cluster.machinery.status import ApiError

LABEL = "chaos.raykube.dev/run"
RETRY_S, PATIENCE_S = 0.25, 60.0


async def create_namespace(client: Client, run: Run) -> str:
    """Create the namespace `chaos`, or one with a suffix if that exists, and return its name."""
    run_id = run.about["id"]
    name = NAMESPACE
    run.record("CreateNamespace", name)
    try:
        await client.create("namespaces", {"metadata": {"name": name, "labels": {LABEL: run_id}}})
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise
        name = f"{NAMESPACE}-{run_id}"
        await client.create("namespaces", {"metadata": {"name": name, "labels": {LABEL: run_id}}})
    return name


async def end_faults(
    run: Run, components: RunningComponents, client: Client, only: Occurrence | None = None
) -> list[str]:
    """Remove all of the run's faults, or `only` one, and return a message for each failure.

    A fault that cannot be removed still expires at its scheduled time.
    """
    if only is None:
        run.request_stop()
    heal = Injection(HEAL, id=f"{only.id if only else run.about['id']}/")
    holders = {each.component for each in only.placements} | {*only.targets} if only else None

    def injected(injector: InProcess | str) -> set[str]:
        """Return the components to which the faults have applied this injector."""
        if only is not None:
            return {*only.targets} if only.fault.variant.injector == injector else set()
        actions = [n for n, each in ACTIONS.items() if any(v.injector == injector for v in each.on)]
        return run.recorded(*actions)

    async def end(name: str) -> None:
        if name in injected(InProcess("pause")):
            await components.resume(name)
        if name in injected("kill"):
            await components.release(name)
        if components.picture().get(name, {}).get("pid"):  # Faults do not survive their component.
            await components.inject(name, heal)

    async def wait_for_supervisor() -> None:
        if not components.picture():
            raise ActorError("the supervisor is down")

    problems = [await _retried("end the faults", wait_for_supervisor)]
    names = [name for name in components.picture() if holders is None or name in holders]
    steps = [_retried(f"end the faults of {name}", partial(end, name)) for name in names]
    cluster, hosts = str(run.directory.parents[1]), run.recorded(actor_actions.PAUSED)
    steps.append(
        _retried("resume the actors", partial(actor_actions.resume, cluster, hosts, heal.id))
    )
    problems += await asyncio.gather(*steps)
    uncordon = partial(draining.undo, client, injected("drain"))
    return [*filter(None, [*problems, await _retried("uncordon the drained nodes", uncordon)])]


async def delete_objects(run: Run, client: Client) -> list[str]:
    """Delete the run's objects, wait until they are gone, and return a message for each failure."""

    async def delete_clients() -> None:
        selector = f"{LABEL}={run.about['id']}"
        for resource in ("pods", "secrets"):
            for namespace in run.recorded("CreateClients"):
                own = (await client.list(resource, namespace, label_selector=selector))["items"]
                for metadata in (each["metadata"] for each in own):
                    if "deletionTimestamp" not in metadata:
                        name, uid = metadata["name"], metadata["uid"]
                        await client.delete(resource, name, namespace, uid=uid)
                if own:
                    raise ActorError(f"{resource} in {namespace} are still terminating")

    async def delete() -> None:
        own = await client.list("namespaces", label_selector=f"{LABEL}={run.about['id']}")
        for namespace in own["items"]:
            if "deletionTimestamp" not in namespace["metadata"]:
                uid = namespace["metadata"]["uid"]
                await client.delete("namespaces", meta.name(namespace), uid=uid)
            raise ActorError(f"{meta.name(namespace)} is still terminating")

    problems = [await _retried("delete the workloads' clients", delete_clients)]
    if run.recorded("CreateNamespace"):
        problems.append(await _retried("delete the run's namespace", delete))
    return [*filter(None, problems)]


async def _retried(what: str, step: Callable[[], Awaitable[object]]) -> str:
    """Retry a cleanup step while the cluster recovers.

    Return an error message, or "" on success.
    """
    now = asyncio.get_running_loop().time
    deadline_s = now() + PATIENCE_S
    while True:
        try:
            await step()
            return ""
        except (ActorError, ApiError, ClientError) as error:
            if now() > deadline_s:
                return f"failed to {what}: {error}"
        await asyncio.sleep(RETRY_S)
