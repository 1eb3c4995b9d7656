"""Creates the objects of an applied Schedule, and deletes the old ones."""

from __future__ import annotations

import zlib
from collections.abc import Sequence

from cluster.client import Client
from cluster.lab.chaos.mesh import access, api, definitions
from cluster.lab.chaos.mesh.activations import Activations
from cluster.lab.chaos.mesh.statuses import PAUSED, RUNNING, WAITING, Status
from cluster.lab.chaos.mesh.timeline import Step, embedded
from cluster.lab.chaos.mesh.translation import PAUSE, is_paused
from cluster.lab.results.claims import VERDICTS, worst
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

ACTIVE_MAX, HISTORY, HISTORY_MAX = 10, 10, 100
LATE_S = 5.0
"""After a longer delay, the next activation is counted from now."""


def child(schedule: Object, due_s: float) -> Object:
    """Build the object that a Schedule creates at the time `due_s`. Raises ValueError."""
    name, kind = meta.name(schedule), schedule["spec"]["type"]
    suffix = zlib.crc32(schedule["metadata"]["uid"].encode()) % 4096
    metadata = {
        "name": f"{name[:40].rstrip('.-')}-{int(due_s)}-{suffix:03x}",
        "namespace": meta.namespace(schedule),
        "labels": {"managed-by": name[:63].rstrip(".-")},
        "annotations": {} if access.is_unconfined(schedule) else {access.SCOPE: access.NAMESPACE},
        "ownerReferences": [meta.owner_reference(schedule)],
    }
    spec = embedded(Step("Schedule", schedule["spec"], name), kind).spec
    return {"apiVersion": definitions.API_VERSION, "kind": kind, "metadata": metadata, "spec": spec}


async def sync(
    client: Client, schedule: Object, status: Status, children: Sequence[Object], now_s: float
) -> None:
    """Reconcile a Schedule and update `status`. `children` must be sorted by age.

    Raises ValueError, ApiError or ClientError.
    """
    spec, statuses = schedule["spec"], [Status(each, now_s) for each in children]
    active = [each for each, s in zip(children, statuses, strict=True) if not s.is_finished]
    for each in active:
        await _pass_on_pause(client, schedule, each)
    last = status.fields.get("time") or (schedule.get("status") or {}).get("time")
    last_s = meta.parse_time(last or schedule["metadata"]["creationTimestamp"])
    times = Activations(spec["schedule"], "spec.schedule")
    due_s = times.after(last_s)
    if (deadline_s := spec.get("startingDeadlineSeconds")) and due_s < now_s - deadline_s - 1:
        due_s = times.first_since(due_s, now_s - deadline_s - 1)
    most = 1 if spec["concurrencyPolicy"] == "Forbid" else ACTIVE_MAX
    if due_s <= now_s and len(active) < most and not is_paused(schedule):
        new = child(await access.verified(client, schedule), due_s)
        try:
            active.append(await client.create(api.resource(new["kind"]), new, meta.namespace(new)))
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
        last = meta.format_time(due_s if now_s - due_s < LATE_S else now_s)
    status.fields |= {"active": [*map(_reference, active)]} | ({"time": last} if last else {})
    _summarize(schedule, status, children, statuses)
    done = (s.is_finished and s.verdict != RUNNING for s in statuses)
    finished = [each for each, is_done in zip(children, done, strict=True) if is_done]
    for each in finished[: -min(spec.get("historyLimit", HISTORY), HISTORY_MAX)]:
        where = meta.name(each), meta.namespace(each)
        await client.delete(api.resource(each["kind"]), *where, uid=each["metadata"]["uid"])


async def _pass_on_pause(client: Client, schedule: Object, obj: Object) -> None:
    if is_paused(obj) != is_paused(schedule):
        value = "true" if is_paused(schedule) else None
        await api.patch_metadata(client, obj, {"annotations": {PAUSE: value}})


def _summarize(
    schedule: Object, status: Status, children: Sequence[Object], statuses: Sequence[Status]
) -> None:
    """Set a Schedule's verdict to the worst verdict of its children.

    If no child has a verdict yet, the state of the newest child is used.
    """
    judged = [v for v in VERDICTS if any(each.verdict == v for each in statuses)]
    verdict = worst(judged) if judged else next((s.verdict for s in statuses[::-1]), "")
    for obj, each in reversed([*zip(children, statuses, strict=True)]):
        if verdict and each.verdict == verdict:
            reasons = (f"{meta.name(obj)}: {text}" for text in each.fields.get("reasons", ()))
            status.decide(verdict, *reasons)
            status.fields["run"] = each.fields.get("run", "")
            return
    status.decide(PAUSED if is_paused(schedule) else WAITING)


def _reference(obj: Object) -> Object:
    identity = {name: obj["metadata"][name] for name in ("namespace", "name", "uid")}
    return {"apiVersion": definitions.API_VERSION, "kind": obj["kind"], **identity}
