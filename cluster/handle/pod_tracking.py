"""Follows the state of a handle's pods. All coroutines run on the connection's thread.

Only a pod's final state names the cause of its deletion, and the API shows that state only to
watches. Shared watches therefore follow all pods that a handle has created. For any other pod, the
final state is read from the API server's watch history.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import secrets
import time
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Mapping
from typing import TypeVar, cast

from actors.backoff import Backoff
from actors.tasks import Tasks, alongside, wait_for
from cluster.client import Client, ClientError, Unreachable
from cluster.client.commands import API_UNREACHABLE
from cluster.client.paths import resource_of
from cluster.client.reflector import Reflector, lean
from cluster.handle import fates, pod_specs, session
from cluster.handle.errors import InfrastructureError
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

T = TypeVar("T")
HANDLE_LABEL = "raykube.dev/handle"
RECHECK_S = 2.0, 15.0
"""A wait reads its pod after this long without a change, because a watch can die silently."""
_LOOKUP_S = 10.0
_REPLAY_S = 3.0
_NAMESPACE_WATCHES_MAX = 16
_LOOKUP_ERRORS = (ApiError, ClientError, TimeoutError)


class TrackedPod:
    """The last known state of a pod. Without a `uid`, this is whichever pod has the name."""

    def __init__(self, name: str, namespace: str) -> None:
        self.name = name
        self.namespace = namespace
        self.uid = ""
        self.latest: Object = {}
        self.is_gone = False
        self.watched_by: Client | None = None
        self._has_final_state = False
        self._read_at_s = 0.0
        self._waiters: set[asyncio.Event] = set()

    def pin(self, pod: Object) -> None:
        """Follow this pod, and no later pod of the same name."""
        self.uid = pod["metadata"]["uid"]
        self.observe(pod)

    def observe(self, pod: Object, is_final: bool = False) -> None:
        if self.uid not in ("", pod["metadata"]["uid"]):
            return
        if self.latest and _version(pod) < _version(self.latest):
            return  # Responses and watch events can overtake each other.
        self.latest = pod
        self._has_final_state = is_final
        for waiter in self._waiters:
            waiter.set()

    async def get(self, client: Client) -> Object:
        """Read the pod. Raises ApiError, which for a deleted pod is an InfrastructureError."""
        try:
            pod = await client.get("pods", self.name, self.namespace)
        except ApiError as error:
            if error.code == 404 and (fate := await self.fate(client)):
                raise fate from None
            raise
        self.observe(lean(copy.deepcopy(pod)))  # The caller may change the result.
        return pod

    async def pinned(self, client: Client) -> TrackedPod:
        """Return the pod that has the name now, so that a wait cannot see its successor."""
        if self.uid:
            return self
        await self._refresh(client)
        if self.is_gone:
            raise await self._judge(client) or self.error(fates.DELETED, "the pod does not exist")
        current = TrackedPod(self.name, self.namespace)
        current.pin(self.latest)
        return current

    async def fate(self, client: Client) -> InfrastructureError | None:
        """Return why the cluster has stopped or lost the pod, if that is known."""
        with contextlib.suppress(*_LOOKUP_ERRORS):
            await wait_for(self._refresh(client), _LOOKUP_S)
        return await self._judge(client)

    async def await_fate(self, client: Client, patience_s: float) -> InfrastructureError | None:
        """Wait for a fate, because a kubelet reports an eviction only after the kill."""
        fate = await self.fate(client)
        if fate is None and patience_s and self.latest:
            try:
                await wait_for(self.until(client, pod_specs.has_finished), patience_s)
            except InfrastructureError as error:
                return error
            except TimeoutError:
                return None
        return fate

    async def verify(self, client: Client) -> None:
        """Raise InfrastructureError unless the API confirms that the pod is undisturbed."""
        asked_at_s = time.monotonic()
        if fate := await self.fate(client):
            raise fate
        if self._read_at_s < asked_at_s:
            raise self.error(API_UNREACHABLE, "no API server has reported the pod's state")

    async def until(self, client: Client, check: Callable[[Object], bool]) -> Object:
        """Return the pod once it passes `check`. Raises InfrastructureError."""
        backoff = Backoff(*RECHECK_S)
        self._read_at_s = time.monotonic()
        async with self._changes(client) as changed:
            while True:
                changed.clear()
                if fates.of_pod(self.latest, self.is_gone):
                    if error := await self.fate(client):
                        raise error
                elif check(self.latest):
                    return self.latest
                try:
                    await wait_for(changed.wait(), backoff.next_s())
                except TimeoutError:
                    await self._recheck(client)

    async def guard(self, client: Client, request: Awaitable[T]) -> T:
        """Await a request to the pod's node. Raises InfrastructureError if the pod is lost."""
        backoff = Backoff(*RECHECK_S)
        self._read_at_s = time.monotonic()
        async with alongside(request) as (task,):
            while not task.done():
                await asyncio.wait([task], timeout=backoff.next_s())
                if not task.done():
                    await self._recheck(client)
            try:
                return cast(T, task.result())
            except Unreachable:
                raise  # The session repeats the request.
            except (ApiError, ClientError) as error:
                if fate := await self.fate(client):
                    raise fate from error
                raise

    def error(self, reason: str, detail: str) -> InfrastructureError:
        message = f"pod {self.namespace}/{self.name}: {detail}"
        return InfrastructureError(reason, message, 404 if self.is_gone else 503)

    @contextlib.asynccontextmanager
    async def _changes(self, client: Client) -> AsyncIterator[asyncio.Event]:
        watches = []
        if self.watched_by is not client:
            selectors = {"field_selector": f"metadata.name={self.name}"}
            watches.append(_watch(client, self.namespace, selectors, {self.name: self}))
        changed = asyncio.Event()
        self._waiters.add(changed)
        try:
            async with alongside(*watches):
                yield changed
        finally:
            self._waiters.discard(changed)

    async def _recheck(self, client: Client) -> None:
        """Raise InfrastructureError if the pod, its node or the API is gone."""
        try:
            await wait_for(self._refresh(client), _LOOKUP_S)
        except _LOOKUP_ERRORS as error:
            if time.monotonic() - self._read_at_s > session.REACH_S:
                raise self.error(API_UNREACHABLE, str(error) or "no response") from error
            return
        # The node lifecycle controller marks the pods of a silent node as not ready.
        if self.is_gone or not meta.condition_is(self.latest, "Ready"):
            fate = await self._judge(client)
            if fate and (self.is_gone or fate.reason == fates.NODE_LOST):
                raise fate

    async def _refresh(self, client: Client) -> None:
        pod = await client.find("pods", self.name, self.namespace)
        self._read_at_s = time.monotonic()
        if pod is not None and self.uid in ("", pod["metadata"]["uid"]):
            self.is_gone = False
            self.observe(lean(pod))
            return
        self.is_gone = True
        if self.latest and not self._has_final_state:
            with contextlib.suppress(*_LOOKUP_ERRORS):
                await wait_for(self._replay(client), _REPLAY_S)

    async def _replay(self, client: Client) -> None:
        """Read a deleted pod's last changes. Raises ApiError if the history is too short."""
        events = client.watch(
            "pods",
            self.namespace,
            resource_version=self.latest["metadata"]["resourceVersion"],
            field_selector=f"metadata.name={self.name}",
        )
        async with contextlib.aclosing(cast(AsyncGenerator[tuple[str, Object], None], events)):
            async for event, pod in events:
                self.observe(lean(pod), is_final=event == "DELETED")
                if event == "DELETED":
                    return

    async def _judge(self, client: Client) -> InfrastructureError | None:
        pod = self.latest
        if not pod:
            return None
        fate = fates.of_pod(pod, self.is_gone)
        if fate and fate.reason == fates.DELETED and self.is_gone and not self._has_final_state:
            fate = fates.Fate(fates.DELETED, "the pod was deleted, for a cause that is not known")
        if node_name := pod["spec"].get("nodeName"):
            with contextlib.suppress(*_LOOKUP_ERRORS):
                node = await wait_for(client.find("nodes", node_name), _LOOKUP_S)
                fate = fates.with_node(fate, pod, node)
        return self.error(fate.reason, fate.detail) if fate else None


class PodTracker:
    """Shares watches among the pods that have the `labels`. Their names must be unique."""

    def __init__(self) -> None:
        self.labels = {HANDLE_LABEL: secrets.token_hex(8)}
        self._pods = weakref.WeakValueDictionary[str, TrackedPod]()
        self._watches: dict[Client, dict[str, asyncio.Task[None]]] = {}
        """The watches by client and namespace. Closing a connection cancels its watches."""

    def add(self, client: Client, pod: TrackedPod) -> None:
        self._pods[pod.name] = pod
        pod.watched_by = client
        watches = self._watches.setdefault(client, {})  # A forked child has its own client.
        # A user may have access to only some namespaces, but a client has a limit on streams.
        namespace = pod.namespace if len(watches) < _NAMESPACE_WATCHES_MAX else ""
        if pod.namespace not in watches and namespace not in watches:
            selectors = {"label_selector": f"{HANDLE_LABEL}={self.labels[HANDLE_LABEL]}"}
            watches[namespace] = Tasks().keep(
                "pod watch", lambda: _watch(client, namespace, selectors, self._pods)
            )


async def _watch(
    client: Client, namespace: str, selectors: dict[str, str], tracked: Mapping[str, TrackedPod]
) -> None:
    def apply(event: str, pod: Object) -> None:
        target = tracked.get(meta.name(pod))
        if target is not None and target.namespace == meta.namespace(pod):
            target.observe(pod, is_final=event == "DELETED")

    def replace(pods: list[Object]) -> None:
        for pod in pods:
            apply("ADDED", pod)

    await Reflector(client, resource_of("pods"), namespace, selectors, replace, apply).run()


def _version(pod: Object) -> int:
    return int(pod["metadata"]["resourceVersion"])
