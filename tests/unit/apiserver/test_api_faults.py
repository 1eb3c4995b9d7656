"""API faults affect only the selected clients, and stay within kube-apiserver's behaviour."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import pytest
from api_fixture import RunningApi
from patience import seconds

from actors.errors import ActorError
from actors.injection import Injection
from actors.injection.inject import HEAL, inject
from actors.seams import system_seams
from cluster.client import Client, ClientConfig, UnknownOutcome
from cluster.machinery.status import ApiError

MAPS = "configmaps"


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    running = RunningApi(Path(tmp_path_factory.mktemp("api")))
    yield running
    running.close()


@contextmanager
def fault(
    api: RunningApi, effect: str, user_agent: str = "victim", **settings: Any
) -> Iterator[None]:
    rule = {"effect": effect, **settings}
    rule["requests"] = {"user_agent": user_agent, **rule.get("requests", {})}

    async def give(name: str) -> None:
        await inject(system_seams(), Injection(name, rule, 3600.0), api.server.faults())

    api.call(give("api"))
    try:
        yield
    finally:
        api.call(give(HEAL))


def play(api: RunningApi, work: Callable[[Client, Client], Awaitable[None]]) -> None:
    """Run `work` with one client that the faults affect, and one that they do not."""

    async def run() -> None:
        config = ClientConfig.from_kubeconfig(api.kubeconfig)
        victim, other = (Client(config, system_seams(), name) for name in ("victim", "other"))
        victim.max_retry_after_s = 0.0
        try:
            async with asyncio.timeout(seconds()):
                await work(victim, other)
        finally:
            await victim.close()
            await other.close()

    asyncio.run(run())


def a_map(name: str) -> dict[str, Any]:
    return {"metadata": {"name": name}}


def names(page: dict[str, Any]) -> set[str]:
    return {item["metadata"]["name"] for item in page["items"]}


@asynccontextmanager
async def watching(client: Client, version: str) -> AsyncIterator[Callable[[], Awaitable[str]]]:
    """Yield a function that returns the next event's object name, or "" when the watch closes."""
    stream: Any = client.watch(MAPS, "default", resource_version=version)

    async def following() -> str:
        try:
            return str((await anext(stream))[1]["metadata"]["name"])
        except StopAsyncIteration:
            return ""

    try:
        yield following
    finally:
        await stream.aclose()


def test_chosen_requests_are_refused_without_effect(api: RunningApi) -> None:
    """Invariant: API faults preserve kube-apiserver's guarantees: rejected writes change nothing,
    events arrive in order or the watch fails with 410, and only cached lists are stale.

    Implemented in `apiserver.injection.faults.Fault`.
    """

    async def work(victim: Client, other: Client) -> None:
        requests = {"verbs": ["create"], "resources": [MAPS]}
        with fault(api, "Error", code=429, retry_after_s=7, requests=requests):
            with pytest.raises(ApiError) as refused:
                await victim.create(MAPS, a_map("refused"), "default")
            assert refused.value.status["details"] == {"retryAfterSeconds": 7}
            await other.create(MAPS, a_map("other"), "default")
            assert "refused" not in names(await victim.list(MAPS, "default"))
        await victim.create(MAPS, a_map("refused"), "default")

    play(api, work)


def test_a_write_whose_response_is_lost_is_still_applied(api: RunningApi) -> None:
    async def work(victim: Client, other: Client) -> None:
        with fault(api, "LostAnswer", requests={"verbs": ["create"]}):
            with pytest.raises(UnknownOutcome):
                await victim.create(MAPS, a_map("lost"), "default")
            await victim.get(MAPS, "lost", "default")

    play(api, work)


def test_a_stopped_client_does_nothing_after_its_last_write(api: RunningApi) -> None:
    async def work(victim: Client, other: Client) -> None:
        with fault(api, "Stop", number=2, requests={"verbs": ["create"]}):
            await victim.create(MAPS, a_map("stop-1"), "default")
            with pytest.raises(UnknownOutcome):
                await victim.create(MAPS, a_map("stop-2"), "default")
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.1):
                    await victim.create(MAPS, a_map("stop-3"), "default")
            assert {"stop-1", "stop-2"} <= names(await other.list(MAPS, "default"))
        assert "stop-3" not in names(await other.list(MAPS, "default"))

    play(api, work)


def test_delayed_events_arrive_later_and_complete(api: RunningApi) -> None:
    async def work(victim: Client, other: Client) -> None:
        version = (await victim.list(MAPS, "default"))["metadata"]["resourceVersion"]
        async with watching(victim, version) as following, watching(other, version) as usual:
            with fault(api, "HoldWatches"):
                await other.create(MAPS, a_map("held-1"), "default")
                await other.create(MAPS, a_map("held-2"), "default")
                assert [await usual(), await usual()] == ["held-1", "held-2"]
                event = asyncio.ensure_future(following())
                await victim.list(MAPS, "default")
                assert not event.done()
            assert [await event, await following()] == ["held-1", "held-2"]

    play(api, work)


def test_a_watcher_that_misses_events_must_relist(api: RunningApi) -> None:
    async def work(victim: Client, other: Client) -> None:
        version = (await victim.list(MAPS, "default"))["metadata"]["resourceVersion"]
        async with watching(victim, version) as following, watching(other, version) as usual:
            # A watch opens on its first read, which must not come after the fault.
            await other.create(MAPS, a_map("first"), "default")
            assert [await following(), await usual()] == ["first", "first"]
            with fault(api, "SkipEvents"):
                await other.create(MAPS, a_map("missed"), "default")
                assert await usual() == "missed"
            with pytest.raises(ApiError) as gone:
                await following()
            assert gone.value.code == 410

    play(api, work)


def test_open_watches_are_closed_and_can_resume(api: RunningApi) -> None:
    async def work(victim: Client, other: Client) -> None:
        version = (await victim.list(MAPS, "default"))["metadata"]["resourceVersion"]
        async with watching(victim, version) as following:
            await other.create(MAPS, a_map("seen"), "default")
            assert await following() == "seen"
            with fault(api, "CutWatches"):
                assert await following() == ""
        async with watching(victim, version) as following:
            assert await following() == "seen"

    play(api, work)


def test_only_lists_that_accept_cached_data_are_stale(api: RunningApi) -> None:
    async def work(victim: Client, other: Client) -> None:
        with fault(api, "OldState"):
            await other.create(MAPS, a_map("new"), "default")
            assert "new" not in names(await victim.list(MAPS, "default", resource_version="0"))
            assert "new" in names(await victim.list(MAPS, "default"))
            assert "new" in names(await other.list(MAPS, "default", resource_version="0"))
        assert "new" in names(await victim.list(MAPS, "default", resource_version="0"))

    play(api, work)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"effect": "Burn"}, "expected one of: Error"),
        ({"effect": "Error", "code": 200}, "choose one of"),
    ],
)
def test_unrealistic_faults_are_rejected(
    api: RunningApi, settings: dict[str, Any], problem: str
) -> None:
    with pytest.raises(ActorError, match=problem), fault(api, **settings):
        pass
