"""The jobs that select existing objects by their labels: patch, read and delete."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any

from cluster.client.rest import PATCH_TYPES
from cluster.lab.stress.burner.config import Entry, selector
from cluster.lab.stress.burner.execution import Execution
from cluster.lab.stress.session import timed
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

_PATCH_KINDS = {content_type: kind for kind, content_type in PATCH_TYPES.items()}


async def run(execution: Execution) -> None:
    fields = execution.job.fields
    if fields["jobType"] == "patch" and fields["executionMode"] == "parallel":
        await _round(execution, range(fields["jobIterations"]), pauses=False)
        return
    for iteration in range(1 if fields["jobType"] == "delete" else fields["jobIterations"]):
        await _round(execution, range(iteration, iteration + 1), pauses=True)
        await asyncio.sleep(fields["jobIterationDelay"])


async def _round(execution: Execution, iterations: range, *, pauses: bool) -> None:
    fields, session, waits = execution.job.fields, execution.session, []
    for entry in execution.job.entries:
        resource = await session.resource(entry.fields["apiVersion"], entry.fields["kind"])
        labels = selector(entry.fields["labelSelector"])
        if not (items := await execution.select(resource, labels)):
            execution.doubt(f"the selector {labels} matched no {resource.kind}")
        if fields["jobType"] == "delete":
            own = _own(execution, resource, items, "deleted")
            await execution.delete({resource: own}, wait=fields["waitForDeletion"])
        elif fields["jobType"] == "read":
            await execution.send_all(
                partial(session.get, execution.calls, resource, obj) for obj in items
            )
        else:
            if session.is_external:
                items = _own(execution, resource, items, "patched")
            await execution.send_all(
                partial(_patch, execution, entry, resource, obj, entry.patch(iteration))
                for iteration in iterations
                for obj in items
            )
            waits.append(partial(execution.wait_ready, entry, resource, labels))
            if fields["objectWait"]:
                await waits[-1]()
        await asyncio.sleep(fields["objectDelay"] * pauses)
    for wait in waits if fields["waitWhenFinished"] else ():
        await wait()


def _own(
    execution: Execution, resource: Resource, items: Sequence[Object], action: str
) -> list[Object]:
    if others := [obj for obj in items if not execution.session.owns(obj)]:
        execution.doubt(
            f"{resource.kind} {meta.key(others[0])} ({len(others)} in all) matches the selector "
            f"but was not {action}, because this run did not create it"
        )
    return [obj for obj in items if execution.session.owns(obj)]


async def _patch(
    execution: Execution, entry: Entry, resource: Resource, obj: Object, patch: Any
) -> None:
    name, kind = meta.name(obj), _PATCH_KINDS[entry.fields["patchType"]]
    if kind == "apply" and isinstance(patch, dict):
        # With the uid, the patch cannot create an object that was deleted in the meantime.
        identity = {"name": name, "uid": obj["metadata"]["uid"]}
        patch["metadata"] = {**(patch.get("metadata") or {}), **identity}
    client = execution.session.client
    send = partial(client.patch, resource, name, patch, meta.namespace(obj), kind=kind)
    await timed(execution.calls, "patch", name, send)
