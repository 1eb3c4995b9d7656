"""The lifetime of a handle's pods, and the cause of their loss, on simulated nodes."""

from __future__ import annotations

import asyncio
import gc
import pickle
import threading
from collections.abc import Iterator
from functools import partial

import pytest
from patience import eventually, seconds

from cluster.client import Client, pods
from cluster.handle import pod_tracking, session
from raykube import InfrastructureError, Mount, Pod
from raykube.testing import Cluster, dev_cluster

pytestmark = pytest.mark.needs("control-plane")


@pytest.fixture(scope="module")
def kube() -> Iterator[Cluster]:
    with dev_cluster() as cluster:
        yield cluster


def request(kube: Cluster, call):
    return kube._connection.submit(call).result(seconds())


def evict(kube: Cluster, pod: Pod) -> None:
    request(kube, lambda client: pods.evict(client, pod.name, pod.namespace, {}))


def reason_of(call) -> str:
    with pytest.raises(InfrastructureError) as caught:
        call()
    return caught.value.reason


def test_a_pod_outlives_its_object_until_it_is_terminated(kube: Cluster) -> None:
    saved = pickle.dumps(kube.run("any"))
    gc.collect()
    pod = pickle.loads(saved)
    assert pod.get()["status"]["phase"] == "Running"
    with pytest.raises(TypeError, match="terminate"), kube.pod(pod.name):
        pass
    pod.terminate()
    pod.terminate()
    kube.wait_gone("pod", pod.name)


@pytest.mark.parametrize(
    ("reason", "disturb"),
    [
        ("Deleted", lambda kube, pod: kube.delete("pod", pod.name)),
        ("Evicted", evict),
        ("LifetimeExpired", lambda _kube, pod: pod.set_lifetime(0.01)),
    ],
)
def test_every_call_names_the_cause_after_the_pod_is_gone(kube: Cluster, reason, disturb) -> None:
    with kube.run("any", lifetime_s=1000) as pod:
        saved = pickle.dumps(pod)
        disturb(kube, pod)
        assert reason_of(lambda: pod.wait(seconds())) == reason
        kube.wait_gone("pod", pod.name)
        for call in (Pod.wait, Pod.get, Pod.logs, lambda p: [*p.follow_logs()]):
            assert reason_of(partial(call, pod)) == reason
        assert reason_of(lambda: pod.set_lifetime(5)) == reason
        assert reason_of(pickle.loads(saved).logs) == reason


def test_an_error_in_the_block_mentions_the_eviction(kube: Cluster) -> None:
    pod = kube.run("any")
    evict(kube, pod)
    with pytest.raises(ConnectionError, match="Evicted"), pod:
        raise ConnectionError


@pytest.mark.more
def test_a_lifetime_can_be_extended_or_removed(kube: Cluster) -> None:
    with kube.run("any") as extended, kube.run("any") as unlimited, kube.run("any") as witness:
        for pod in (extended, unlimited, witness):
            pod.set_lifetime(seconds(2))
        extended.set_lifetime(1000)
        unlimited.set_lifetime(None)
        kube.wait_gone("pod", witness.name, timeout_s=seconds())
        assert extended.get()["status"]["phase"] == unlimited.get()["status"]["phase"] == "Running"


def test_a_start_notices_a_silent_node(kube: Cluster, monkeypatch) -> None:
    monkeypatch.setattr(pod_tracking, "RECHECK_S", (0.05, 0.05))
    status = {"conditions": [{"type": "Ready", "status": "Unknown"}]}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "silent"}, "status": status}
    kube.replace(node)
    assert reason_of(lambda: kube.run("any", spec={"nodeName": "silent"})) == "NodeLost"
    kube.delete("node", "silent")


def test_a_missing_claim_is_refused(kube: Cluster) -> None:
    with pytest.raises(RuntimeError, match="claim default/typo does not exist"):
        kube.run("any", mounts={"/data": Mount.claim("typo")})


def test_a_cancelled_start_deletes_a_pod_whose_creation_is_slow(kube: Cluster, monkeypatch) -> None:
    sent = threading.Event()
    created = threading.Event()
    patch = Client.patch

    async def slow_patch(*arguments, **options):
        sent.set()
        await asyncio.sleep(0.3)
        pod = await patch(*arguments, **options)
        created.set()
        return pod

    async def cancel() -> None:
        task = asyncio.create_task(kube.aio.run("any", labels={"cancelled": "yes"}))
        await asyncio.to_thread(sent.wait, seconds())
        while task.cancel():  # anyio cancels every await, including those of the cleanup.
            await asyncio.sleep(0)

    # Like an API server, the shield completes a request whose client has gone.
    monkeypatch.setattr(Client, "patch", lambda *a, **o: asyncio.shield(slow_patch(*a, **o)))
    asyncio.run(cancel())
    assert created.wait(seconds())
    eventually(lambda: not kube.list("pods", selector="cancelled"))


def test_pods_share_one_watch(kube: Cluster, monkeypatch) -> None:
    watches = []
    watch = Client.watch
    monkeypatch.setattr(Client, "watch", lambda *a, **o: watches.append(o) or watch(*a, **o))

    async def run_several() -> None:
        for pod in await asyncio.gather(*(kube.aio.run("any") for _ in range(10))):
            await pod.terminate()

    asyncio.run(run_several())
    assert len(watches) <= 1


@pytest.mark.more
def test_an_api_outage_is_not_a_timeout_of_the_container(kube: Cluster, monkeypatch) -> None:
    with kube.run("any") as pod, kube.without("api-server"), monkeypatch.context() as patches:
        patches.setattr(session, "REACH_S", 0.2)
        for call in (partial(pod.wait, 0.1), pod.wait, pod.logs, pod.terminate):
            assert reason_of(call) == "APIUnreachable"
