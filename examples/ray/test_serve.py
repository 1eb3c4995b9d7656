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
    with ray.init() as context, full_cluster("--ray-address", context["gcs_address"]) as cluster:
        yield cluster


@pytest.mark.parametrize("attempts", [1, 3])
def test_no_request_is_dropped(kube, attempts):
    async def predictions():
        results = await asyncio.gather(*(predict(number, attempts) for number in range(6)))
        assert results == [0, 2, 4, 6, 8, 10]

    serve.run(model.bind())
    checks = [{"python": predictions, "timeout": "1m"}]
    with kube.observe(checks=checks), kube.fault("Kill", REPLICA) as fault:
        print("killed", *fault.targets)
