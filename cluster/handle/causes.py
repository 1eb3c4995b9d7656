"""Explains in one sentence why an object is not ready, or not gone."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterator, Sequence

from actors.tasks import wait_for
from cluster.client import Client, ClientError
from cluster.handle import diagnostics
from cluster.machinery import meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_LOOKUP_S, _CHARACTERS_MAX, _PODS_MAX = 10.0, 1000, 100
_STARTING = ("ContainerCreating", "PodInitializing")
_NEGATIVE_CONDITIONS = ("Failed", "ReplicaFailure")


async def explain(client: Client, obj: Object | None) -> str:
    if obj is None:
        return "it does not exist"
    cause = ""
    with contextlib.suppress(ApiError, ClientError, TimeoutError):
        cause = await wait_for(_find_cause(client, obj), _LOOKUP_S)
    return _shorten(cause or _summarize(obj))


def obstacle(obj: Object, events: Sequence[Object]) -> str:
    """Return the problem in an object's status, or else its latest warning in `events`, or ""."""
    uid = obj["metadata"].get("uid")
    own = [each for each in events if each["involvedObject"].get("uid") == uid]
    warnings = [each for each in own if each.get("type") == "Warning"]
    return _shorten(next(problems(obj), "") or _latest_reason(warnings))


def _shorten(cause: str) -> str:
    """Fit a cause on one line of bounded length. Its end is kept, since a remedy comes last."""
    cause = " ".join(cause.split())
    if len(cause) <= _CHARACTERS_MAX:
        return cause
    half = _CHARACTERS_MAX // 2
    return f"{cause[:half]} ... {cause[-half:]}"


async def pod_warnings(client: Client, name: str, namespace: str) -> list[str]:
    """Return a pod's Warning events, such as that the host's files have replaced its image."""
    selector = f"involvedObject.name={name},type=Warning"
    with contextlib.suppress(ApiError, ClientError):
        events = await client.list("events", namespace, field_selector=selector)
        return [*map(_reason, events["items"])]
    return []


async def _find_cause(client: Client, obj: Object) -> str:
    if obj["metadata"].get("deletionTimestamp"):
        if finalizers := meta.finalizers(obj):
            return f"its deletion waits for the finalizers {', '.join(finalizers)}"
        return "it is terminating"
    if cause := next(problems(obj), ""):
        return cause
    if pod := await _unready_pod(client, obj):
        return f"pod {meta.name(pod)}: {await _find_cause(client, pod) or _summarize(pod)}"
    selector = f"involvedObject.uid={obj['metadata'].get('uid')}"
    events = (await client.list("events", meta.namespace(obj), field_selector=selector))["items"]
    # A pending object's normal events, such as Pulling, also name what it is waiting for.
    is_pending = (obj.get("status") or {}).get("phase") == "Pending"
    relevant = [each for each in events if is_pending or each.get("type") == "Warning"]
    return _latest_reason(relevant)


def _latest_reason(events: Sequence[Object]) -> str:
    if not events:
        return ""
    return _reason(max(events, key=lambda each: int(each["metadata"]["resourceVersion"])))


def problems(obj: Object) -> Iterator[str]:
    """Yield the problems that an object's own status reports."""
    status = obj.get("status") or {}
    if obj["kind"] == "Pod":
        if status.get("reason"):
            yield _reason(status)
        yield from filter(None, map(_container_problem, diagnostics.container_statuses(obj)))
        scheduled = meta.condition(obj, "PodScheduled")
        if scheduled and scheduled["status"] == "False":
            yield _reason(scheduled)
    for name in _NEGATIVE_CONDITIONS:
        if meta.condition_is(obj, name):
            yield _reason(meta.condition(obj, name) or {})


def _container_problem(status: Object) -> str:
    state = status.get("state") or {}
    waiting, stopped = state.get("waiting") or {}, state.get("terminated")
    if waiting.get("reason") == "CrashLoopBackOff":
        stopped = (status.get("lastState") or {}).get("terminated")
    if stopped and stopped["exitCode"]:
        code = stopped["exitCode"]
        return f"container {status['name']} exited with code {code} ({_reason(stopped)})"
    if waiting and waiting.get("reason") not in _STARTING:
        return f"container {status['name']}: {_reason(waiting)}"
    return ""


async def _unready_pod(client: Client, obj: Object) -> Object | None:
    match obj.get("spec"):
        case {"selector": {"matchLabels": dict(labels)}, "template": _}:
            selector = ",".join(f"{key}={value}" for key, value in labels.items())
        case _:
            return None
    page = await client.list("pods", meta.namespace(obj), label_selector=selector, limit=_PODS_MAX)
    unready: list[Object] = [pod for pod in page["items"] if not readiness.pod(pod)]
    return max(unready, key=lambda pod: any(problems(pod)), default=None)


def _reason(holder: Object) -> str:
    return ": ".join(filter(None, (holder.get("reason"), holder.get("message"))))


def _summarize(obj: Object) -> str:
    status = obj.get("status") or {}
    if obj["kind"] == "Pod":
        readiness_text = "ready" if meta.condition_is(obj, "Ready") else "not ready"
        return f"it is {status.get('phase')} and {readiness_text}"
    return f"its status is {json.dumps(status)}" if status else "it exists, and has no status"
