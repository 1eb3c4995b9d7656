from __future__ import annotations

import asyncio

from patience import within

from cluster.client import Informer

PODS = "/api/v1/namespaces/ns/pods"


def pod(name, **labels):
    return {"metadata": {"name": name, "namespace": "ns", "labels": labels}}


class Seen:
    """Collects the events that a handler receives, and waits for them."""

    def __init__(self, informer):
        self.changes = []
        self._event = asyncio.Event()
        informer.subscribe(self._take)

    def _take(self, kind, old, new):
        self.changes.append((kind, (new or old)["metadata"]["name"]))
        self._event.set()

    async def until(self, change):
        async with within():
            while change not in self.changes:
                self._event.clear()
                await self._event.wait()


def test_an_informer_lists_and_then_watches(with_api):
    async def test(api, http, client):
        api.put(f"{PODS}/a", pod("a", app="x"))
        by_app = {"app": lambda o: [o["metadata"]["labels"].get("app", "")]}
        informer = Informer(client, "pods", "ns", indexers=by_app)
        seen = Seen(informer)
        informer.start()
        await informer.synced()
        assert informer.get("ns/a")["kind"] == "Pod"
        api.put(f"{PODS}/b", pod("b", app="x"))
        await seen.until(("add", "b"))
        assert [o["metadata"]["name"] for o in informer.by_index("app", "x")] == ["a", "b"]
        api.put(f"{PODS}/a", pod("a", app="y"))
        await seen.until(("update", "a"))
        assert [o["metadata"]["name"] for o in informer.by_index("app", "x")] == ["b"]
        api.remove(f"{PODS}/b")
        await seen.until(("delete", "b"))
        assert informer.get("ns/b") is None
        assert informer.by_index("app", "x") == []
        await informer.stop()

    with_api(test)


def test_a_broken_watch_resumes_without_a_new_list(with_api):
    async def test(api, http, client):
        informer = Informer(client, "pods", "ns")
        seen = Seen(informer)
        informer.start()
        await informer.synced()
        api.put(f"{PODS}/a", pod("a"))
        await seen.until(("add", "a"))
        for task in list(http.tasks):
            task.cancel()
        api.put(f"{PODS}/b", pod("b"))
        await seen.until(("add", "b"))
        assert informer.reflector.relists == 1
        assert seen.changes == [("add", "a"), ("add", "b")]
        await informer.stop()

    with_api(test)


def test_an_expired_version_leads_to_a_new_list_that_shows_what_was_missed(with_api):
    async def test(api, http, client):
        api.put(f"{PODS}/old", pod("old"))
        informer = Informer(client, "pods", "ns")
        seen = Seen(informer)
        informer.start()
        await informer.synced()
        while not api.watches:
            await asyncio.sleep(0)
        api.fail = lambda method, path: 503
        for task in list(http.tasks):
            task.cancel()
        api.remove(f"{PODS}/old")
        api.put(f"{PODS}/new", pod("new"))
        api.compacted = api.version
        api.events.clear()
        api.fail = None
        await seen.until(("add", "new"))
        await seen.until(("delete", "old"))
        assert informer.reflector.relists == 2
        await informer.stop()

    with_api(test)


def test_a_late_subscriber_receives_the_cached_objects(with_api):
    async def test(api, http, client):
        api.put(f"{PODS}/a", pod("a"))
        informer = Informer(client, "pods", "ns")
        informer.start()
        await informer.synced()
        assert Seen(informer).changes == [("add", "a")]
        await informer.stop()

    with_api(test)


def test_a_failing_indexer_or_handler_affects_only_its_object(with_api):
    async def test(api, http, client):
        for name in ("a", "b", "c"):
            api.put(f"{PODS}/{name}", pod(name) | ({} if name == "b" else {"spec": {"node": "n"}}))
        by_node = {"node": lambda o: [o["spec"]["node"]]}
        informer = Informer(client, "pods", "ns", indexers=by_node)
        informer.subscribe(lambda kind, old, new: new["spec"]["node"])
        seen = Seen(informer)
        informer.start()
        await informer.synced()
        assert seen.changes == [("add", "a"), ("add", "b"), ("add", "c")]
        assert [o["metadata"]["name"] for o in informer.by_index("node", "n")] == ["a", "c"]
        api.remove(f"{PODS}/b")
        await seen.until(("delete", "b"))
        await informer.stop()

    with_api(test)


def test_a_recreated_object_is_a_deletion_and_an_addition(with_api):
    async def test(api, http, client):
        informer = Informer(client, "pods", "ns")
        await informer._replace([_versioned("a", "1", "u1")])
        seen = Seen(informer)
        await informer._replace([_versioned("a", "5", "u2")])
        assert seen.changes == [("add", "a"), ("delete", "a"), ("add", "a")]

    with_api(test)


def test_other_tasks_run_while_a_long_list_is_applied(with_api):
    async def test(api, http, client):
        informer, sizes = Informer(client, "pods", "ns"), []
        items = [_versioned(f"p{number}", "1", "u") for number in range(1200)]
        replacing = asyncio.create_task(informer._replace(items))
        while not replacing.done():
            assert not informer.has_synced
            sizes.append(len(informer.list()))
            await asyncio.sleep(0)
        assert (sizes, len(informer.list())) == ([0, 500, 1000], 1200)

    with_api(test)


def _versioned(name, version, uid):
    return {"metadata": {"name": name, "namespace": "ns", "resourceVersion": version, "uid": uid}}
