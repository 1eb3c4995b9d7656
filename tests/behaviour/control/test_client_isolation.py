"""Neither a component's own requests nor another user's object stops a component's client."""

from __future__ import annotations

import asyncio

from patience import ELECTION

from cluster.client import Elected, Informer
from cluster.client.leader_election import LeaderElector
from cluster.machinery import limits


class Saturating(Elected):
    """Occupies all of its request connections with watches that never return."""

    lease_name = "saturating"
    terms = 0

    async def lead(self, client):
        self.terms += 1
        await asyncio.gather(*(client.raw("GET", "/api/v1/pods?watch=true") for _ in range(40)))

    def facts(self):
        return {}


def test_a_leader_renews_its_lease_while_its_own_requests_are_queued(control_plane):
    async def body(plane):
        component, renewals = Saturating(), set()
        config = {"name": "a", "client": plane.component, "election": ELECTION}
        await component.start(plane.seams, config)
        plane.started.append(component)

        async def renewed_often():
            lease = await plane.client.find(
                "leases.coordination.k8s.io", "saturating", "kube-system"
            )
            renewals.update([lease["spec"]["renewTime"]] if lease else [])
            return len(renewals) >= 4

        await plane.until(renewed_often)
        assert component.terms == 1

    control_plane(body)


def test_a_leader_with_large_caches_takes_a_longer_lease(control_plane, monkeypatch):
    monkeypatch.setattr("cluster.client.elected.LOAD_OBJECT_S", 1000.0)
    monkeypatch.setattr(LeaderElector, "takeover_lease_s", 900.0)

    async def body(plane):
        await plane.manager(controllers=["namespace"])
        await plane.scheduler()

        async def both_extended():
            leases = await plane.items("leases.coordination.k8s.io", "kube-system")
            return [lease["spec"]["leaseDurationSeconds"] for lease in leases].count(900) == 2

        await plane.until(both_extended)

    control_plane(body)


def test_an_object_of_the_maximum_depth_can_be_listed_and_watched(control_plane):
    def revision(name):
        data = {"leaf": 1}
        while len(limits.levels({"data": data})) < limits.MAX_DEPTH:
            data = {"in": data}
        return {"metadata": {"name": name, "namespace": "default"}, "revision": 1, "data": data}

    async def body(plane):
        await plane.client.create("controllerrevisions.apps", revision("listed"))
        informer = Informer(plane.client, "controllerrevisions.apps")
        informer.start()
        plane.started.append(informer)

        async def has(*names):
            return [key.removeprefix("default/") for key in informer.keys()] == [*names]  # noqa: SIM118

        await plane.until(lambda: has("listed"))
        await plane.client.create("controllerrevisions.apps", revision("watched"))
        await plane.until(lambda: has("listed", "watched"))
        assert informer.reflector.relists == 1

    control_plane(body)
