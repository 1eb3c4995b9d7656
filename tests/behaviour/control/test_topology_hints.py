"""Topology hints on the endpoints of a Service that keeps traffic within a zone."""

from __future__ import annotations

from cluster.kubelet.simulated.nodes import Model

AUTO = {"service.kubernetes.io/topology-mode": "Auto"}


def test_each_zone_gets_an_endpoint_once_there_are_enough(control_plane, make):
    async def test(plane):
        await plane.manager(controllers=["endpointslice"])
        await plane.fleet()
        first, second = await plane.nodes(2, Model(zones=("a", "b")))
        metadata = {"name": "web", "namespace": "default", "annotations": AUTO}
        spec = {"selector": {"app": "web"}, "ports": [{"port": 80}]}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}
        await plane.client.create("services", service)

        async def add(name, node):
            pod = make.pod(name, nodeName=node)
            pod["metadata"]["labels"] = {"app": "web"}
            await plane.client.create("pods", pod)

        async def reasons():
            return {event["reason"] for event in await plane.items("events")}

        def hinted(wanted):
            async def check():
                of_web = "kubernetes.io/service-name=web"
                slices = await plane.items("endpointslices.discovery.k8s.io", selector=of_web)
                hints = [e.get("hints") for s in slices for e in s.get("endpoints") or ()]
                return hints == [{"forZones": [{"name": zone}]} for zone in wanted]

            return check

        await add("one", first)

        async def told():
            return "TopologyAwareHintsDisabled" in await reasons()

        await plane.until(told)
        await add("two", first)
        await plane.until(hinted("ba"))
        await plane.client.delete("pods", "two", "default")
        await add("three", second)
        await plane.until(hinted("ab"))

    control_plane(test)
