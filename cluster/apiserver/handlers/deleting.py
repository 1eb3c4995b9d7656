"""DELETE for one object or for the matching objects of a collection."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

from cluster.apiserver import bodies, encodings
from cluster.apiserver.context import Call, dry_run
from cluster.apiserver.handlers import parameters
from cluster.apiserver.negotiation import body_type
from cluster.http.messages import Request, Response
from cluster.machinery import schema, status, strict
from cluster.machinery.status import ApiError, Cause
from cluster.machinery.warnings import leniency
from cluster.storage import offload
from cluster.storage.entry import Entry
from cluster.storage.listing import Page
from cluster.storage.options import BACKGROUND, FOREGROUND, ORPHAN, DeleteOptions, Preconditions
from cluster.storage.registry import Written

POLICIES = (BACKGROUND, FOREGROUND, ORPHAN)
JOBS_ORPHAN = (
    "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background "
    "to remove them or set propagationPolicy=Orphan to suppress this warning"
)
COLLECTION_WORKERS = 32
"""The number of concurrent deletions in a collection, which share the store's commits."""


async def delete(call: Call) -> Response:
    """Delete an object. Responds with a Status, or with the object while it is terminating."""
    encoder = call.encoder()
    options = await offload.compute(_options, call)
    admit = partial(_admit, call)
    written = await call.registry.delete(call.namespace, call.target.name, options, admit)
    if written.removed and not call.registry.strategy.returns_deleted:
        return encodings.reply(call.request, 200, await offload.compute(_gone, call, written))
    is_cascading = (call.delete_options or {}).get("orphanDependents") is False
    return await encoder.one(written.data, 202 if is_cascading and not written.removed else 200)


def _options(call: Call) -> DeleteOptions:
    request = call.request
    call.delete_options = _from_body(request) if request.body else _from_query(request)
    options = parse_options(call.delete_options)
    if not options.propagation and call.resource.group_resource == "jobs.batch":
        request.warnings.append(JOBS_ORPHAN)
    return options


async def _admit(call: Call, old: dict[str, Any]) -> None:
    await call.admit("delete", None, old)
    await call.validate("delete", None, old)


def _gone(call: Call, written: Written) -> dict[str, Any]:
    metadata = written.obj["metadata"]
    details = {"name": metadata["name"], "group": call.resource.group}
    details |= {"kind": call.resource.plural, "uid": metadata.get("uid", "")}
    return status.success({k: v for k, v in details.items() if v})


async def delete_collection(call: Call) -> Response:
    """Delete the objects that a list would return, and respond with the deleted ones."""
    encoder = call.encoder()
    options = await offload.compute(_options, call)
    page = await call.served.lister.list(await offload.compute(parameters.list_options, call))
    waiting, kept = iter(page.entries), set[str]()

    async def worker() -> None:
        for entry in waiting:
            if not await _delete_one(call, entry, options):
                kept.add(entry.key)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(min(COLLECTION_WORKERS, len(page.entries))):
                group.create_task(worker())
    except ExceptionGroup as errors:  # Python 3.11.2 would wrap an error from `except*` again.
        raise errors.exceptions[0] from None
    return await encoder.many(Page(page.revision, [e for e in page.entries if e.key not in kept]))


async def _delete_one(call: Call, entry: Entry, options: DeleteOptions) -> bool:
    """Delete one object and return whether it existed. Raises ApiError if admission denies it."""
    namespace, name = entry.fields["metadata.namespace"], entry.fields["metadata.name"]
    try:
        await call.registry.delete(namespace, name, options, partial(_admit, call))
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        return False
    return True


def parse_options(given: dict[str, Any]) -> DeleteOptions:
    """Parse DeleteOptions from JSON."""
    propagation, orphan = given.get("propagationPolicy"), given.get("orphanDependents")
    if propagation is not None and orphan is not None:
        message = "Invalid value: OrphanDependents and DeletionPropagation cannot be both set"
        _refuse(Cause("FieldValueInvalid", message, "propagationPolicy"))
    if propagation is not None and propagation not in POLICIES:
        supported = ", ".join(f'"{p}"' for p in (*POLICIES, "nil"))
        message = f'Unsupported value: "{propagation}": supported values: {supported}'
        _refuse(Cause("FieldValueNotSupported", message, "propagationPolicy"))
    if orphan is not None:
        propagation = ORPHAN if orphan else BACKGROUND
    wanted = given.get("preconditions") or {}
    grace_s = given.get("gracePeriodSeconds")
    return DeleteOptions(
        grace_s if grace_s is None or grace_s >= 0 else 1,
        propagation or "",
        Preconditions(wanted.get("uid") or "", wanted.get("resourceVersion") or ""),
        dry_run(given.get("dryRun") or []),
    )


def _refuse(cause: Cause) -> None:
    raise status.invalid("DeleteOptions.meta.k8s.io", "", [cause])


def _from_body(request: Request) -> dict[str, Any]:
    media_type = body_type(request.headers.get("content-type", ""))
    given = bodies.decode(request.body, media_type, "DeleteOptions")
    if given.get("kind") not in (None, "", "DeleteOptions"):
        raise status.bad_request("the body of a DELETE must be of kind DeleteOptions")
    type_name = schema.type_for("v1", "DeleteOptions")
    assert type_name is not None
    wrong = strict.check_types(given, type_name)
    if wrong:
        raise status.bad_request(f"DeleteOptions: {wrong[0]}")
    request.warnings += leniency.of_notations(wrong, media_type)
    dry = request.query.get("dryRun")
    return given | {"dryRun": dry} if dry else given


def _from_query(request: Request) -> dict[str, Any]:
    given: dict[str, Any] = {"dryRun": request.query.get("dryRun") or []}
    text = request.parameter("gracePeriodSeconds")
    if text:
        given["gracePeriodSeconds"] = parameters.integer(text)
    if request.parameter("propagationPolicy"):
        given["propagationPolicy"] = request.parameter("propagationPolicy")
    if request.parameter("orphanDependents"):
        given["orphanDependents"] = request.flag("orphanDependents")
    return given
