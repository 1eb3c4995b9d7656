"""Controllers whose cache is stale while pods change."""

from __future__ import annotations

import contextlib

import pytest

from cluster.client import Informers, UnknownOutcome
from cluster.controllers.framework import Context
from cluster.controllers.workloads.job import JobController
from cluster.controllers.workloads.replicaset import ReplicaSetController
from cluster.machinery import meta
from cluster.machinery.status import ApiError


@contextlib.asynccontextmanager
async def unseen(plane, kind, resource, owner, change, pods):
    """Change the pods after the controller has seen its owner change, but before it acts on
    that.
    """
    owner = await plane.client.create(resource, owner)
    informers = Informers(plane.client)
    controller = kind(Context(plane.client, plane.seams, informers))
    controller.watches()

    async def made():
        await controller.reconcile(meta.key(owner))
        return len(informers.of("pods").list()) == pods

    async def all_seen():
        there = [*await plane.items(resource), *await plane.items("pods")]
        cached = [*informers.of(resource).list(), *informers.of("pods").list()]
        return {*map(version, there)} == {*map(version, cached)}

    await plane.until(made)
    await plane.client.patch(resource, owner["metadata"]["name"], change, "default")
    await plane.until(all_seen)
    await informers.stop()
    yield
    await controller.reconcile(meta.key(owner))


def version(obj):
    return obj["metadata"]["uid"], obj["metadata"]["resourceVersion"]


def test_a_pod_that_succeeds_while_its_job_is_suspended_still_counts(control_plane):
    job = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "work", "namespace": "default"},
        "spec": {
            "completions": 2,
            "template": {
                "spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}
            },
        },
    }

    async def test(plane):
        suspension = {"spec": {"suspend": True}}
        async with unseen(plane, JobController, "jobs.batch", job, suspension, pods=1):
            [pod] = await plane.items("pods")
            await plane.client.patch(
                "pods", pod["metadata"]["name"], {"status": {"phase": "Succeeded"}}, "default",
                subresource="status",
            )  # fmt: skip
        await plane.manager()

        async def counted():
            [found] = await plane.items("jobs.batch")
            return found["status"].get("succeeded") == 1

        await plane.until(counted)

    control_plane(test)


def test_scale_down_does_not_treat_newly_ready_pods_as_unready(control_plane, make):
    async def test(plane):
        async def ready():
            found = await plane.items("pods")
            return found if all(meta.condition_is(pod, "Ready") for pod in found) else None

        owner = {**make.deployment(replicas=2), "kind": "ReplicaSet"}
        fewer = {"spec": {"replicas": 1}}
        async with unseen(plane, ReplicaSetController, "replicasets.apps", owner, fewer, pods=2):
            await plane.run_pods()
            await plane.until(ready)
        found = await plane.items("pods")
        assert [pod["metadata"].get("deletionTimestamp") for pod in found] == [None, None]

    control_plane(test)


@pytest.mark.parametrize("lands", ["before the retry", "after the retry", "never"])
def test_a_creation_without_a_response_does_not_duplicate_the_pod(
    control_plane, make, monkeypatch, lands
):
    async def test(plane):
        owner = {**make.deployment(replicas=1), "kind": "ReplicaSet"}
        key = meta.key(await plane.client.create("replicasets.apps", owner))
        informers = Informers(plane.client)
        controller = ReplicaSetController(Context(plane.client, plane.seams, informers))
        controller.watches()
        create, delayed = plane.client.create, []

        async def time_out(resource, obj, *arguments, **options):
            if resource != "pods":
                return await create(resource, obj, *arguments, **options)
            delayed.append(obj)
            raise UnknownOutcome("the request timed out")

        async def attempted():
            with contextlib.suppress(UnknownOutcome):
                await controller.reconcile(key)
            return delayed

        async def land():
            with contextlib.suppress(ApiError):
                await create("pods", delayed[0])

        async def status_is_cached():
            [current] = await plane.items("replicasets.apps")
            return version(informers.of("replicasets.apps").get(key)) == version(current)

        with monkeypatch.context() as patch:
            patch.setattr(plane.client, "create", time_out)
            await plane.until(attempted)
        await plane.until(status_is_cached)
        await informers.stop()
        if lands == "before the retry":
            await land()
        await controller.reconcile(key)
        if lands == "after the retry":
            await land()
        assert len(await plane.items("pods")) == 1

    control_plane(test)
