"""Collects pods, events and container logs, for failed tests and `raykube export logs`."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence

from cluster.client import Client
from cluster.client.paths import path, resource_of, with_query
from cluster.client.transport import Stream
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

EVENTS_MAX, PODS_MAX, LOG_LINES = 50, 20, 30


async def read_log(
    client: Client,
    pod: str,
    namespace: str,
    container: str = "",
    *,
    tail: int | None = None,
    previous: bool = False,
) -> str:
    """Return a container's log, or only its last `tail` lines. Raises ApiError, ClientError."""
    async with open_log(client, pod, namespace, container, tail=tail, previous=previous) as stream:
        return (await stream.read()).decode(errors="replace")


@contextlib.asynccontextmanager
async def open_log(
    client: Client, pod: str, namespace: str, container: str, *, tail: int | None, **flags: bool
) -> AsyncIterator[Stream]:
    """Open a container's log. The flags are `previous` and `follow`."""
    query = {"container": container, "tailLines": tail}
    query |= {name: "true" for name, is_set in flags.items() if is_set}
    target = with_query(path(resource_of("pods"), namespace, pod, "log"), query)
    with contextlib.closing(await client.stream("GET", target)) as stream:
        yield stream


def started_containers(pod: Object) -> Iterator[tuple[str, bool]]:
    """Yield (container name, is previous) for each current and previous container log of a pod."""
    for status in container_statuses(pod):
        if (status.get("lastState") or {}).get("terminated"):
            yield status["name"], True
        if not (status.get("state") or {}).get("waiting"):
            yield status["name"], False


def container_statuses(pod: Object) -> list[Object]:
    status = pod.get("status") or {}
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    return [each for field in fields for each in status.get(field) or ()]


def event_lines(events: Iterable[Object]) -> list[str]:
    """Return one line for each event, oldest first."""
    lines = []
    for event in events:
        about = event.get("involvedObject") or {}
        subject = f"{about.get('kind', '')} {about.get('namespace', '')}/{about.get('name', '')}"
        time = event.get("lastTimestamp") or event["metadata"]["creationTimestamp"]
        repeats = f" (x{count})" if (count := event.get("count") or 1) > 1 else ""
        cause = f"{event.get('reason', '')}: {event.get('message', '')}{repeats}"
        lines.append((time, f"{time} {event.get('type', '')} {subject} {cause}"))
    return [line for _, line in sorted(lines, key=lambda each: each[0])]


def pod_line(pod: Object) -> str:
    states = [
        state for each in container_statuses(pod) for state in (each.get("state") or {}).values()
    ]
    reasons = sorted({state["reason"] for state in states if state.get("reason")})
    phase = (pod.get("status") or {}).get("phase", "Unknown")
    ready = "ready" if meta.condition_is(pod, "Ready") else "not ready"
    return f"{meta.name(pod)}: {', '.join([phase, ready, *reasons])}"


async def describe(client: Client, namespace: str) -> str:
    """Return a size-limited report on a namespace, with unready pods first.

    Raises ApiError or ClientError.
    """
    pods = (await client.list("pods", namespace))["items"]
    pods.sort(key=lambda pod: meta.condition_is(pod, "Ready"))
    events = event_lines((await client.list("events", namespace))["items"])
    lines = _section("Pods", [pod_line(pod) for pod in pods[:PODS_MAX]], len(pods))
    lines += _section("Events", events[-EVENTS_MAX:], len(events))
    for pod in pods[:PODS_MAX]:
        for container, previous in started_containers(pod):
            name = meta.name(pod)
            try:
                log = await read_log(
                    client, name, namespace, container, tail=LOG_LINES, previous=previous
                )
            except ApiError as error:
                log = f"failed to read the log: {error}"
            if log:
                title = f"{'Previous log' if previous else 'Log'} of {name}/{container}"
                lines += _section(title, log.splitlines())
    return "\n".join(lines)


def _section(title: str, lines: Sequence[str], total: int = 0) -> list[str]:
    part = f" ({len(lines)} of {total})" if total > len(lines) else ""
    return [f"{title}{part}:", *(f"  {line}" for line in lines or ["none"])]
