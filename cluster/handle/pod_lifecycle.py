"""Creates, awaits and deletes a handle's pods. All coroutines run on the connection's thread."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator, Sequence
from typing import cast

from actors.backoff import Backoff
from actors.tasks import Tasks, alongside, wait_for
from cluster.client import Client, ClientError, UnknownOutcome, Unreachable
from cluster.client.commands import API_UNREACHABLE
from cluster.client.reflector import lean
from cluster.handle import causes, fates, pod_specs, start_events
from cluster.handle.pod_tracking import TrackedPod
from cluster.handle.session import until_reachable
from cluster.machinery import lifetimes, meta
from cluster.machinery.declared_features import VOLUME_PREFIX
from cluster.machinery.meta import Object
from cluster.machinery.node_commands import NODE_UNREACHABLE
from cluster.machinery.status import ApiError

MOUNT_CHECK_S = 3.0, 30.0
_PULL_CHECK_S = 1.0
_EVENTS_S = 10.0
_STATUS_S = 30.0
"""A kubelet reports a container's exit within this time."""
_TRANSIENT_REASONS = ("ServerTimeout", "ServiceUnavailable", "Timeout", "TooManyRequests")


class PodWriter:
    """Writes one pod. A cancelled caller does not cancel the creation.

    An API server completes a request whose client has gone. A deletion must therefore wait for the
    response to the creation, or it could arrive first and find nothing.
    """

    def __init__(self, pod: TrackedPod) -> None:
        self._pod = pod
        self._creation: asyncio.Task[None] | None = None
        self._is_deleted = False

    async def create(self, client: Client, manifest: Object) -> None:
        if self._is_deleted:
            return  # KeyboardInterrupt can leave a call running that its caller has abandoned.
        self._creation = Tasks().run("creation", self._apply(client, manifest), expected=Exception)
        await asyncio.shield(self._creation)

    async def _apply(self, client: Client, manifest: Object) -> None:
        """Create the pod. Unlike a POST, an apply rejects unknown fields and can be repeated."""
        pod = self._pod
        with _repeating_if_unknown():
            created = await client.patch("pods", pod.name, manifest, pod.namespace, kind="apply")
        pod.pin(lean(created))

    async def delete(self, client: Client) -> None:
        self._is_deleted = True
        try:
            await until_reachable(lambda: self._delete(client))
        except ClientError as error:
            raise self._pod.error(API_UNREACHABLE, f"failed to delete it: {error}") from error

    async def _delete(self, client: Client) -> None:
        if self._creation is not None and not self._creation.done():
            await asyncio.wait([self._creation])
        pod = self._pod
        try:
            with _repeating_if_unknown():
                await client.delete("pods", pod.name, pod.namespace, uid=pod.uid or None)
        except ApiError as error:
            is_replaced = error.code == 409 and pod.uid
            if error.code != 404 and not is_replaced:
                raise

    async def set_deletion_time(self, client: Client, delete_at: str | None) -> None:
        """Raises InfrastructureError if the pod is already being stopped."""
        pod = await self._pod.pinned(client)
        if meta.controller_of(pod.latest):
            raise ValueError(f"pod {pod.name} has a controller: limit the controller's lifetime")
        patch = {"metadata": {"uid": pod.uid, "annotations": {lifetimes.DELETE_AT: delete_at}}}
        with _repeating_if_unknown():
            patched = await pod.guard(client, client.patch("pods", pod.name, patch, pod.namespace))
        if fate := fates.of_pod(patched):
            raise pod.error(fate.reason, fate.detail)


@contextlib.contextmanager
def _repeating_if_unknown() -> Iterator[None]:
    """Make the session repeat an idempotent write whose outcome is unknown."""
    try:
        yield
    except (UnknownOutcome, ApiError) as error:
        is_refusal = isinstance(error, ApiError) and error.reason not in _TRANSIENT_REASONS
        if is_refusal:
            raise
        raise Unreachable(str(error)) from error


async def check_claims(client: Client, manifest: Object, namespace: str) -> None:
    """Raise RuntimeError for a missing claim in `mounts`, for which the scheduler would wait."""
    for volume in manifest["spec"].get("volumes") or ():
        name = (volume.get("persistentVolumeClaim") or {}).get("claimName")
        if not name or not volume.get("name", "").startswith(VOLUME_PREFIX):
            continue
        if await client.find("persistentvolumeclaims", name, namespace) is None:
            raise RuntimeError(f"the claim {namespace}/{name} does not exist: apply it first")


async def wait_for_start(client: Client, pod: TrackedPod, timeout_s: float) -> Object:
    """Return the pod once it has started. An image pull suspends the timeout, and restarts it."""
    deadline_s = time.monotonic() + timeout_s
    backoff = Backoff(*MOUNT_CHECK_S)
    # Checks of the events must not restart this wait, which times how long the API has been down.
    async with alongside(pod.until(client, pod_specs.has_started)) as (start,):
        while True:
            wait_s = deadline_s - time.monotonic()
            if start_events.checked_volumes(pod.latest):
                wait_s = min(wait_s, backoff.next_s())
            await asyncio.wait([start], timeout=wait_s)
            events = () if start.done() else await _events(client, pod)
            if start.done():
                return cast(Object, start.result())
            if problem := start_events.mount_failure(pod.latest, events):
                raise RuntimeError(f"pod {pod.name} has failed: {problem}")
            if time.monotonic() < deadline_s:
                continue
            left_s = timeout_s - start_events.since_pull_s(pod.latest, events, time.time())
            if left_s <= 0:
                break
            deadline_s = time.monotonic() + max(left_s, _PULL_CHECK_S)
    return await _last_check(client, pod, pod_specs.has_started, f"start within {timeout_s:g} s")


async def wait_for_exit(
    client: Client, pod: TrackedPod, container: str, timeout_s: float
) -> pod_specs.ExitCode:
    def has_exited(state: Object) -> bool:
        return pod_specs.exit_code(state, container) is not None

    pod = await pod.pinned(client)
    try:
        exited = await wait_for(pod.until(client, has_exited), timeout_s)
    except TimeoutError:
        exited = await _last_check(client, pod, has_exited, f"exit within {timeout_s:g} s")
    code = pod_specs.exit_code(exited, container)
    assert code is not None
    return code


async def confirm_end_of_log(
    client: Client, pod: TrackedPod, container: str, followed_id: str
) -> None:
    """Raise InfrastructureError unless the container with the followed ID has exited by itself."""

    def has_exited(state: Object) -> bool:
        running_id = pod_specs.running_id(state, container)
        return not running_id or running_id != followed_id

    try:
        await wait_for(pod.until(client, has_exited), _STATUS_S)
    except TimeoutError:
        raise pod.error(NODE_UNREACHABLE, "the log closed before the container exited") from None


async def _last_check(
    client: Client, pod: TrackedPod, check: Callable[[Object], bool], expectation: str
) -> Object:
    """Read the pod after a timeout, because its watch may lag. Raises TimeoutError."""
    await pod.verify(client)
    if check(pod.latest):
        return pod.latest
    cause = await causes.explain(client, pod.latest)
    raise TimeoutError(f"pod {pod.name} did not {expectation}: {cause}") from None


async def _events(client: Client, pod: TrackedPod) -> Sequence[Object]:
    if not pod.latest["spec"].get("nodeName"):
        return ()
    listing = client.list("events", pod.namespace, field_selector=f"involvedObject.uid={pod.uid}")
    with contextlib.suppress(ApiError, ClientError, TimeoutError):
        return list((await wait_for(listing, _EVENTS_S))["items"])
    return ()
