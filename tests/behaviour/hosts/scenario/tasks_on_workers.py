"""Occupies three workers at once, and prints what each gets from the Service `web`."""

import asyncio
import urllib.request
from typing import Any

import ray

import raykube


@ray.remote(num_cpus=0, resources={"node:__internal_head__": 0.001})
class Barrier:
    def __init__(self) -> None:
        self._barrier = asyncio.Barrier(3)

    async def wait(self) -> None:
        await self._barrier.wait()


@ray.remote(num_cpus=2)
def request(kube: raykube.Cluster, barrier: Any) -> int:
    ray.get(barrier.wait.remote())
    host, port = kube.service_address("web")
    with urllib.request.urlopen(f"http://{host}:{port}/") as response:
        return response.status


ray.init("auto")
arguments = raykube.connect(), Barrier.remote()
print(ray.get([request.remote(*arguments) for _ in range(3)]))
