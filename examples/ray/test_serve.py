import asyncio
import contextlib

import pytest
import ray
from ray import serve

from raykube.testing import full_cluster

REPLICA = {"actors": {"namespace": "serve", "deployment": "model"}}


@serve.deployment(num_replicas=2, ray_actor_options={"num_cpus": 0})
async def model(number):
    return await asyncio.sleep(3, result=2 * number)


async def predict(number, attempts):
    for _ in range(attempts - 1):  # The fix: Serve does not repeat a request that has started.
        with contextlib.suppress(ray.exceptions.RayActorError):
            return await serve.get_app_handle("default").remote(number)
    return await serve.get_app_handle("default").remote(number)


@pytest.fixture(scope="module")
def kube():
    address = ray.init(include_dashboard=False).address_info["gcs_address"]
    with full_cluster("--ray-address", address, "--members=1", "--nodes=1") as cluster:
        serve.start(proxy_location="Disabled")
        yield cluster


@pytest.mark.parametrize("attempts", [1, 3])
def test_no_request_is_dropped(kube, attempts):
    async def calls():
        assert await asyncio.gather(*(predict(21, attempts) for _ in range(6))) == [42] * 6

    serve.run(model.bind())
    with kube.observe(checks=[{"python": calls, "timeout": "1m"}]), kube.fault("Kill", REPLICA):
        pass  # The check runs before, during and after the block.
