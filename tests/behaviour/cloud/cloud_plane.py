"""Helpers that run a cloud-controller-manager against an API server and create Services."""

from __future__ import annotations

from patience import ELECTION

from cluster.cloud.manager import CloudControllerManager


async def manager(plane, **config):
    component = CloudControllerManager()
    given = {"name": "cloud-0", "client": plane.client_config, "election": ELECTION}
    given |= {"cloud_provider": "small_cloud", "cluster_cidrs": ["10.1.0.0/16"], **config}
    await component.start(plane.seams, given)
    plane.started.append(component)
    return component


def balanced(name="web", **spec):
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"type": "LoadBalancer", "ports": [{"port": 80}], "selector": {"a": "b"}, **spec},
    }
