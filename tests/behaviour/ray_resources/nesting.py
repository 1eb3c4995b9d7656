"""Pods of Ray tasks and actors, on one host with 2 CPUs and 2 fake GPUs: `nesting.py [CASE...]`."""

from __future__ import annotations

import asyncio
import contextlib
import multiprocessing
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import ray
import shared_host
from patience import eventually, seconds
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy
from shared_host import reservations, reserved, start_ray

import raykube

IDLE = ["sleep", "98765"]
MEMORY = 1 << 30


def get(references: Any) -> Any:
    return ray.get(references, timeout=seconds(120))


def gpus_of(pod: raykube.Pod) -> str:
    return pod.exec("printf %s $CUDA_VISIBLE_DEVICES").stdout.decode()


def count_containers() -> int:
    count = 0
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            count += path.read_text().split("\0")[:-1] == IDLE
    return count


@ray.remote
def nest(kube: raykube.Cluster, count: int = 1, **options: Any) -> tuple[list[str], list[str]]:
    """Run pods at the same time, and return their GPUs and the task's."""
    with contextlib.ExitStack() as stack:
        pods = [stack.enter_context(kube.run("any", IDLE, **options)) for _ in range(count)]
        return sorted(map(gpus_of, pods)), sorted(map(str, ray.get_gpu_ids()))


@ray.remote
def start(kube: raykube.Cluster, is_endless: bool = False, **options: Any) -> str:
    pod = kube.run("any", IDLE, **options)
    if is_endless:
        pod.exec("sleep 3000")
    return pod.name


@ray.remote
class Agent:
    async def fan_out(self, kube: raykube.Cluster, count: int, **options: Any) -> int:
        """Return the highest number of pods that ran at once."""
        running: set[str] = set()

        async def run() -> int:
            async with kube.aio.run("any", IDLE, **options) as pod:
                running.add(pod.name)
                await asyncio.sleep(0.5)
                concurrent = len(running)
                running.remove(pod.name)
            return concurrent

        return max(await asyncio.gather(*(run() for _ in range(count))))

    async def start(self, kube: raykube.Cluster, **options: Any) -> str:
        return (await kube.aio.run("any", IDLE, **options)).name


def pods_within_the_share_need_no_placement_groups(kube: raykube.Cluster) -> None:
    before = len(ray.util.placement_group_table())
    get([nest.remote(kube, cpu=1) for _ in range(4)])
    with_memory = nest.options(memory=MEMORY // 2)
    get([with_memory.remote(kube, 2, cpu=0.5, memory=MEMORY // 4) for _ in range(2)])
    assert len(ray.util.placement_group_table()) == before


def pods_beyond_the_share_start(kube: raykube.Cluster) -> None:
    get([nest.remote(kube, cpu=2, memory="64Mi") for _ in range(3)])
    get([nest.remote(kube, 3, cpu=1) for _ in range(3)])


def default_requests_do_not_deadlock(kube: raykube.Cluster) -> None:
    spec = {"limits": [{"type": "Container", "defaultRequest": {"cpu": "1"}}]}
    kube.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "a"}, "spec": spec})
    get(nest.options(num_cpus=2).remote(kube))
    kube.delete("limitrange", "a")


def threads_event_loops_and_forks_use_their_tasks_share(kube: raykube.Cluster) -> None:
    async def run() -> None:
        async with kube.aio.run("any", IDLE, cpu=1) as pod:
            await pod.exec(
                "sleep 2", check=True
            )  # The garbage collector checks the task meanwhile.

    @ray.remote(num_cpus=2)
    def task() -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(asyncio.run, [run(), run()]))
        forked = multiprocessing.get_context("fork").Process(target=lambda: asyncio.run(run()))
        forked.start()
        forked.join()
        assert forked.exitcode == 0

    get(task.remote())


def concurrent_pods_queue_for_their_actors_resources(kube: raykube.Cluster) -> None:
    agent = Agent.options(num_cpus=2, num_gpus=2).remote()
    assert get(agent.fan_out.remote(kube, 5, cpu=1)) <= 2
    # A deletion without the pod's handle also returns the loan.
    kube.delete("pod", get(agent.start.remote(kube, gpus=2)))
    assert get(agent.fan_out.remote(kube, 3, gpus=1)) <= 2
    ray.kill(agent)


def a_caller_without_a_node_does_not_deadlock(kube: raykube.Cluster) -> None:
    blocker = Agent.options(num_cpus=2).remote()
    get(blocker.__ray_ready__.remote())
    join = [sys.executable, "-m", "ray.scripts.scripts", "start", "--num-cpus=1"]
    join += [f"--address={shared_host.RAY_ADDRESS}", "--node-ip-address=10.78.0.2"]
    join += ["--object-store-memory=80000000", "--min-worker-port=0", "--max-worker-port=0"]
    subprocess.run(join, check=True, stdout=subprocess.DEVNULL)
    get([nest.remote(kube, cpu=1) for _ in range(2)])


def a_task_deletes_its_pods_however_it_ends(kube: raykube.Cluster) -> None:
    kube.wait_gone("pod", get(start.remote(kube, cpu=1)))
    for force in (False, True):
        eventually(lambda: not count_containers())
        task = start.remote(kube, is_endless=True, cpu=1)
        eventually(count_containers)
        ray.cancel(task, force=force)
        eventually(lambda: not kube.list("pods", "default"))


def a_pod_that_outlives_its_task_gets_a_reservation(kube: raykube.Cluster) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "of-the-job"}}
    get(ray.remote(lambda: kube.apply(secret, owner="auto")).remote())
    name = get(start.options(num_cpus=2).remote(kube, cpu=1, owner="job"))
    eventually(lambda: reserved("CPU") == 1)
    kube.wait("node", "node-0", lambda node: node["status"]["allocatable"]["cpu"] == "1")
    kube.pod(name).exec("true", check=True)
    kube.delete("pod", name)
    kube.delete("secret", "of-the-job")


def pods_get_their_tasks_gpus(kube: raykube.Cluster) -> None:
    tasks = [nest.options(num_gpus=1).remote(kube, gpus=1, cpu=1) for _ in range(3)]
    tasks.append(nest.options(num_gpus=2).remote(kube, 2, gpus=1))
    for of_pods, of_task in get(tasks):
        assert of_pods == of_task
    of_pods, of_task = get(nest.options(num_gpus=1).remote(kube, gpus=1, borrow=False))
    assert sorted(of_pods + of_task) == ["0", "1"]


def a_gpu_is_free_before_its_next_use(kube: raykube.Cluster) -> None:
    @ray.remote(num_gpus=2)
    def count_during_and_after() -> tuple[int, int]:
        with kube.run("any", IDLE, gpus=2):
            during = count_containers()
        return during, count_containers()

    crashing = start.options(num_gpus=2).remote(kube, is_endless=True, gpus=2)
    eventually(count_containers)
    with kube.without("controller-manager-0"):  # The node must not depend on the collector.
        successor = count_during_and_after.remote()
        ray.cancel(crashing, force=True)
        assert get(successor) == (1, 0)


def pods_use_their_tasks_placement_group(kube: raykube.Cluster) -> None:
    group = ray.util.placement_group([{"CPU": 2, "GPU": 2}])
    strategy = PlacementGroupSchedulingStrategy(group)
    inside = nest.options(scheduling_strategy=strategy)
    get(nest.options(scheduling_strategy=strategy, num_cpus=0).remote(kube, cpu=2))
    assert get(inside.remote(kube, 2, cpu=1, gpus=1, memory="64Mi")) == (["0", "1"], [])
    assert get(inside.remote(kube, gpus=2))[0] in (["0,1"], ["1,0"])
    ray.util.remove_placement_group(group)


def impossible_pods_are_refused(kube: raykube.Cluster) -> None:
    with pytest.raises(RuntimeError, match="no Ray host has"):
        get(nest.remote(kube, cpu=64))
    with pytest.raises(ValueError, match=r"such as 0\.5 for cpu"):
        get(nest.remote(kube, cpu="one"))
    with pytest.raises(RuntimeError, match="holds but cannot lend"):
        get(nest.options(num_gpus=0.5).remote(kube, gpus=2))


def the_job_owns_pods_on_a_ray_with_other_internals(kube: raykube.Cluster) -> None:
    @ray.remote(max_calls=1)
    def task() -> str:
        from ray.core.generated import core_worker_pb2

        del core_worker_pb2.GetCoreWorkerStatsRequest
        with pytest.warns(RuntimeWarning, match="belong to the job"):
            return kube.run("any", IDLE).name

    pod = kube.pod(get(task.remote()))
    pod.exec("sleep 2", check=True)
    pod.terminate()


CASES = [
    the_job_owns_pods_on_a_ray_with_other_internals,
    pods_within_the_share_need_no_placement_groups,
    pods_beyond_the_share_start,
    default_requests_do_not_deadlock,
    threads_event_loops_and_forks_use_their_tasks_share,
    concurrent_pods_queue_for_their_actors_resources,
    a_task_deletes_its_pods_however_it_ends,
    a_pod_that_outlives_its_task_gets_a_reservation,
    pods_get_their_tasks_gpus,
    a_gpu_is_free_before_its_next_use,
    pods_use_their_tasks_placement_group,
    impossible_pods_are_refused,
    a_caller_without_a_node_does_not_deadlock,  # It adds a host, so it comes last.
]


def main(names: list[str]) -> None:
    start_ray("--num-cpus=2", "--num-gpus=2", f"--memory={MEMORY}")
    with shared_host.cluster("--nodes=1"):
        kube = raykube.connect()
        for case in [globals()[name] for name in names] or CASES:
            print(time.strftime("%X"), case.__name__, flush=True)
            case(kube)
            eventually(lambda: not kube.list("pods", "default"), "all pods are deleted")
            eventually(lambda: not (count_containers() or reservations()), "nothing is left")


if __name__ == "__main__":
    main(sys.argv[1:])
