"""Bugs in schedulers and controllers, in their informers, and in their supervision."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

from actors.hosts import priority
from actors.supervision import SupervisionState
from campaigns.patching import Patch, replace, several
from cluster.client import elected, reflector, rest, term, transport
from cluster.client.errors import ClientError
from cluster.client.leader_election import LeaderElector
from cluster.controllers import framework
from cluster.machinery.status import ApiError
from cluster.scheduler import term as scheduling
from cluster.storage import fencing
from raftstore.types import Compare

SCHEDULER = "kube-scheduler"
IMPATIENT_S = 0.4
QUIET_S = 4.0
SILENT_S = 0.25
STARVED = "components lower their CPU priority, and are restarted after a slow health probe"


def _impatient(original: Any) -> Any:
    return partial(original, timeout_s=IMPATIENT_S)


async def _go_on_from_now(self: Any) -> None:
    """Resume at the current revision, dropping all events since the last one."""
    page = await self._page("", 1)
    self._version = page["metadata"]["resourceVersion"]


def _never_listed_again(original: Any) -> Any:
    async def failed(self: Any, error: Exception) -> None:
        await original(self, error)
        if isinstance(error, ApiError) and error.code == 410:
            await _go_on_from_now(self)

    return failed


def _resumed_after(break_s: float) -> Any:
    """Resume a watch from the latest revision after a break of `break_s`."""

    def make(original: Any) -> Any:
        async def watch(self: Any) -> None:
            if vars(self).get("watched") == self.relists:
                await asyncio.sleep(break_s)
                await _go_on_from_now(self)
            self.watched = self.relists
            await original(self)

        return watch

    return make


def _quickly_tired(original: Any) -> Any:
    def follow(self: Any, client: Any) -> Any:
        informers = original(self, client)
        for informer in informers:
            informer.reflector.idle_s = QUIET_S
        return informers

    return follow


def _quiet_is_no_failure(original: Any) -> Any:
    """Skip the backoff for quiet watches, during which pods would be missed even without a
    fault.
    """

    async def failed(self: Any, error: Exception) -> None:
        if not isinstance(error, TimeoutError):
            await original(self, error)

    return failed


def _any_list(original: Any) -> Any:
    async def page(self: Any, token: str, limit: int) -> Any:
        if self._client.user_agent != SCHEDULER:
            return await original(self, token, limit)
        where = self._resource, self._namespace
        return await self._client.list(*where, resource_version="0", **self._selectors)

    return page


def _followed_from_now(original: Any) -> Any:
    async def listed(self: Any) -> None:
        await original(self)
        if self._client.user_agent == SCHEDULER:
            newest = await self._client.list(self._resource, self._namespace, limit=1)
            self._version = newest["metadata"]["resourceVersion"]

    return listed


def _never_resumed(original: Any) -> Any:
    async def failed(self: Any, error: Exception) -> None:
        if self.relists and isinstance(error, ClientError):
            await asyncio.Event().wait()
        await original(self, error)

    return failed


def _refused_is_done(original: Any) -> Any:
    async def raw(self: Any, method: str, target: str, body: bytes = b"", **more: Any) -> Any:
        response = await original(self, method, target, body=body, **more)
        if method == "GET" or response.status != 503:
            return response
        return type(response)(200, response.headers, body or b"{}")

    return raw


def _gives_up(original: Any) -> Any:
    async def raw(self: Any, method: str, target: str, **more: Any) -> Any:
        response = await original(self, method, target, **more)
        if response.status == 401:
            await asyncio.Event().wait()
        return response

    return raw


def _held_for_ever(original: Any) -> Any:
    return lambda self: bool(self.leader) and self.leader != self.identity


def _works_on(original: Any) -> Any:
    async def renew(self: Any, term: Any) -> None:
        await original(self, term)
        await asyncio.Event().wait()

    return renew


def _nothing(original: Any) -> Any:
    return lambda *args: None


def _unfenced(original: Any) -> Any:
    async def txn(self: Any, compare: Any, *args: Any) -> Any:
        named = Compare(self._key, "version", "!=", -1)
        return await self._store.txn([*compare, named], *args)

    return txn


def _only_news(original: Any) -> Any:
    """Drop the pods that were pending when this scheduler became the leader."""

    async def schedule(self: Any) -> None:
        while self._queue.pop_now() is not None:
            pass
        await original(self)

    return schedule


def _only_news_of_sets(original: Any) -> Any:
    def workers(self: Any) -> Any:
        if self._controller.name == "replicaset":
            self._queue._ready.clear()
            self._queue._dirty.clear()
        return original(self)

    return workers


def _probes_in_a_hurry(original: Any) -> Any:
    def probed(self: Any, answered: bool, took_s: float = 0.0, starved_s: float = 0.0) -> bool:
        return bool(original(self, answered, took_s, starved_s)) or took_s > SILENT_S

    return probed


PLANTED: dict[str, Patch] = {
    "the scheduler waits 0.4 s for an answer": replace(elected, "Client", _impatient),
    "after 410 clients go on without a list": replace(
        reflector.Reflector, "_failed", _never_listed_again
    ),
    "watches are taken up 2 s later, at the newest revision": replace(
        reflector.Reflector, "_watch", _resumed_after(2.0)
    ),
    "the scheduler replaces quiet watches by new ones from then on": several(
        replace(reflector.Reflector, "_watch", _resumed_after(0.0)),
        replace(scheduling.Term, "_follow", _quickly_tired),
        replace(reflector.Reflector, "_failed", _quiet_is_no_failure),
    ),
    "the scheduler lists what a cache has, and follows what is new": several(
        replace(reflector.Reflector, "_page", _any_list),
        replace(reflector.Reflector, "_list", _followed_from_now),
    ),
    "a watch that broke is not taken up again": replace(
        reflector.Reflector, "_failed", _never_resumed
    ),
    "a refused write counts as done": several(
        replace(rest.Client, "raw", _refused_is_done),
        replace(transport, "_elsewhere", _nothing),
    ),
    "whoever was refused once gives up": replace(rest.Client, "raw", _gives_up),
    "nobody takes over a lease that was not released": replace(
        LeaderElector, "_held_by_other", _held_for_ever
    ),
    "a leader works on after its term": several(
        replace(LeaderElector, "_renew_until_lost", _works_on),
        replace(term.Term, "check", _nothing),
        replace(fencing.FencedStore, "txn", _unfenced),
    ),
    "a new scheduler drops the pods that wait": replace(
        scheduling.Term, "_schedule_for_ever", _only_news
    ),
    "a new controller manager acts on changes alone": replace(
        framework.Runner, "_workers", _only_news_of_sets
    ),
    STARVED: several(
        replace(priority, "NICE", lambda _: 19),
        replace(SupervisionState, "probed", _probes_in_a_hurry),
    ),
}

EXPERIMENTS = {
    "api-answers-slow": "the scheduler waits 0.4 s for an answer",
    "api-events-skipped": "after 410 clients go on without a list",
    "api-state-old": "the scheduler lists what a cache has, and follows what is new",
    "api-watches-cut": "watches are taken up 2 s later, at the newest revision",
    "api-watches-held": "the scheduler replaces quiet watches by new ones from then on",
    "api-requests-refused": "a refused write counts as done",
    "api-credentials-refused": "whoever was refused once gives up",
    "scheduler-leader-cut-off": "nobody takes over a lease that was not released",
    "scheduler-leader-killed": "a new scheduler drops the pods that wait",
    "controller-manager-leader-paused": "a leader works on after its term",
    "controller-manager-leader-killed": "a new controller manager acts on changes alone",
    "cpu-busy": STARVED,
    "node-cut-off": "a watch that broke is not taken up again",
}
