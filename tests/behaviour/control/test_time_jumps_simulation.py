"""A control plane with service account tokens, under suspends and clock steps in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from actors.component import CANNOT_WRITE
from cluster.controllers.manager import ControllerManager
from cluster.lab.simulation.run import deterministic
from cluster.lab.simulation.world import World
from cluster.machinery import jwt

HOUR_S = 3600
CONTROLLERS = ["deployment", "replicaset", "cronjob", "serviceaccount", "node-lifecycle"]
POD = {"containers": [{"name": "c", "image": "sim:v1"}]}


def ignore(*_arguments):
    pass


@pytest.fixture
def simulate(tmp_path):
    key = tmp_path / "key"
    key.write_bytes(jwt.new_signing_key())

    async def play(loop, test, servers):
        world = World(loop, 1, ignore, ignore, ignore, servers=servers, managers=1, nodes=1)
        world.server_settings["service_account"] = {"key": str(key)}
        world.manager_settings |= {
            "use_service_account_credentials": True,
            "controllers": CONTROLLERS,
        }
        try:
            await world.begin()
            await asyncio.sleep(5)
            await test(world, world.client())
        finally:
            await world.shut_down()

    def run(test, servers=1):
        unexpected = []
        deterministic(lambda loop: play(loop, test, servers), unexpected)
        assert unexpected == []

    return run


def step_all_clocks(world, offset_s):
    """Step every wall clock. A forward step is what a cluster on a suspended laptop observes."""
    for machine in world.machines.values():
        machine.clock.jump(offset_s)


async def rolls_out(client, name, within_s=60):
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": POD}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    await client.create("deployments.apps", {"metadata": {"name": name}, "spec": spec})
    for _ in range(within_s):
        await asyncio.sleep(1)
        deployment = await client.get("deployments.apps", name, "default")
        if deployment["status"].get("availableReplicas"):
            return True
    return False


async def manager_health(world):
    (manager,) = (each for each in world._running if isinstance(each, ControllerManager))
    return await manager.health()


def test_controllers_replace_rejected_tokens(simulate):
    async def test(world, client):
        step_all_clocks(world, 9 * HOUR_S)
        assert await rolls_out(client, "after-a-suspend")
        step_all_clocks(world, -2 * HOUR_S)
        assert await rolls_out(client, "after-a-step-back")
        await client.delete("serviceaccounts", "deployment-controller", "kube-system")
        assert await rolls_out(client, "without-an-account")

    simulate(test)


def test_events_are_recorded_after_the_clock_was_set_back(simulate):
    async def test(world, client):
        assert await rolls_out(client, "web")
        world.machines["manager-0"].clock.jump(-24 * HOUR_S)
        await client.patch("deployments.apps", "web", {"spec": {"replicas": 0}}, "default")
        await asyncio.sleep(2)
        assert "Scaled down" in str(await client.list("events"))

    simulate(test)


def test_a_cron_job_that_became_due_during_a_suspend_runs(simulate):
    async def test(world, client):
        job = {"spec": {"template": {"spec": POD | {"restartPolicy": "Never"}}}}
        spec = {"schedule": "0 3 * * *", "timeZone": "UTC", "jobTemplate": job}
        await client.create("cronjobs.batch", {"metadata": {"name": "nightly"}, "spec": spec})
        await asyncio.sleep(2)
        assert (await client.list("jobs.batch"))["items"] == []
        step_all_clocks(world, 24 * HOUR_S)
        await asyncio.sleep(12)
        assert len((await client.list("jobs.batch"))["items"]) == 1

    simulate(test)


def test_hosts_whose_clocks_differ_by_three_minutes_work_together(simulate):
    async def test(world, client):
        for name in ("api-0", "node-0", "scheduler-0"):
            world.machines[name].clock.jump(180)
        assert await rolls_out(client, "skewed")
        world.kill("api-1")
        await asyncio.sleep(1)
        statuses = await client.list("componentstatuses")
        assert {each["conditions"][0]["status"] for each in statuses["items"]} == {"True"}
        issued = await client.create(
            "serviceaccounts", {"spec": {}}, subresource="token", name="default"
        )
        await world.start("api-1")
        world.kill("api-0")
        await asyncio.sleep(3)
        holder = client.with_token(issued["status"]["token"], "pod")
        assert (await holder.raw("GET", "/api")).status == 200
        world.machines["api-1"].clock.jump(-180)
        assert (await holder.raw("GET", "/api")).status == 401

    simulate(test, servers=2)


def test_a_manager_is_not_ready_while_it_cannot_write(simulate, monkeypatch):
    async def test(world, client):
        with monkeypatch.context() as patch:
            patch.setattr("cluster.apiserver.authn.service_accounts.TOLERATED_SKEW_S", -HOUR_S)
            assert not await rolls_out(client, "blocked", within_s=22)
            health = await manager_health(world)
            assert (health.ready, health.reason) == (False, CANNOT_WRITE)
            assert "rejects the token of the account deployment-controller" in health.detail
        await asyncio.sleep(3)
        assert (await manager_health(world)).ready

        world.kill("api-0")
        await asyncio.sleep(20)
        assert "failed to access the Lease" in (await manager_health(world)).detail
        await world.start("api-0")
        await asyncio.sleep(5)
        assert (await manager_health(world)).ready

    simulate(test)
