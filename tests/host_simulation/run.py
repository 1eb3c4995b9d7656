"""Runs one seed: a changing workload under faults, and then a recovery that must leave nothing."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field

from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from actors.tasks import Tasks
from cluster.client import ClientError, Informer
from cluster.cloud.controllers.instances import taints
from cluster.lab.simulation.run import deterministic
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from host_simulation.ray_cluster import Host
from host_simulation.world import HostWorld

FAULTS_S, SETTLE_S = 150.0, 400.0
WORKERS_MAX = 4
POD_CPUS = {"web": 1.0, "agent": 0.5}
"""The pods of the Deployment and of the DaemonSet."""
USER_TAINT = {"key": "example.com/note", "effect": "PreferNoSchedule"}
RAY_IDLE_S = 15.0


@dataclass
class Report:
    seed: int
    actions: list[str] = field(default_factory=list)
    violations: list[str] = field(default_factory=list)
    calls: Counter[str] = field(default_factory=Counter)


Scenario = Callable[["Simulation"], Awaitable[None]]


def run_seed(seed: int, scenario: Scenario | None = None) -> Report:
    """Run random faults, or else a scripted scenario. Odd seeds have Ray's autoscaler."""
    report = Report(seed)
    faults = scenario or Simulation.inject_faults
    deterministic(lambda loop: Simulation(loop, report).run(faults), report.violations)
    return report


def _workload(kind: str, name: str) -> Object:
    resources = {"requests": {"cpu": str(POD_CPUS[name])}}
    container = {"name": name, "image": name, "resources": resources}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container]}}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


class Simulation:
    def __init__(self, loop: VirtualLoop, report: Report) -> None:
        self.world = HostWorld(loop, report.seed, is_elastic=report.seed % 2 == 1)
        self.ray = self.world.ray
        self.client = self.world.client()
        self.tasks = Tasks()
        self._report = report
        self._random = seeded_randomness(f"{report.seed}/faults")

    async def run(self, scenario: Scenario) -> None:
        try:
            await self.world.begin()
            await asyncio.sleep(5)  # The API server creates the default namespace.
            await self.client.create(
                "daemonsets.apps", _in_default(_workload("DaemonSet", "agent"))
            )
            await self.client.create(
                "deployments.apps", _in_default(_workload("Deployment", "web"))
            )
            nodes = Informer(self.client, "nodes")
            nodes.subscribe(self._check_taints)
            nodes.start()
            self.tasks.run("check", self._check_continuously())
            self.tasks.run("autoscaler", self._scale_like_ray())
            await scenario(self)
            self.ray.failure_rate = 0
            await self._recover()
            self._report.calls = self.ray.calls
        finally:
            await self.world.shut_down()

    def violated(self, text: str) -> None:
        self._report.violations.append(f"{self.world.loop.time():.1f} s: {text}")

    # The faults.

    async def inject_faults(self) -> None:
        self.ray.failure_rate = self._random.choice([0.0, 0.05, 0.15])
        actions = [self._rescale] * 3 + [self._join, self._taint] * 2
        actions += [self._drain, self._vanish, self._crash, self._restart_api, self._run_task]
        end_s = self.world.loop.time() + FAULTS_S
        while self.world.loop.time() < end_s:
            action = self._random.choice(actions)
            self._report.actions.append(f"{self.world.loop.time():.1f} s: {action.__name__}")
            with contextlib.suppress(ApiError, ClientError):
                await action()
            await asyncio.sleep(self._random.uniform(1, 12))

    def _workers(self) -> list[Host]:
        return [host for host in self.ray.live if host is not self.world.head]

    async def scale(self, replicas: int) -> None:
        patch = {"spec": {"replicas": replicas}}
        await self.client.patch("deployments.apps", "web", patch, "default")

    async def _rescale(self) -> None:
        await self.scale(self._random.choice([0, 0, 2, 6, 9]))

    async def _join(self) -> None:
        if len(self._workers()) < WORKERS_MAX:
            self.ray.join()

    async def _drain(self) -> None:
        usable = [host for host in self._workers() if host.deadline_s is None]
        if usable:
            self.drain(self._random.choice(usable), self._random.uniform(5, 40))

    def drain(self, host: Host, notice_s: float) -> None:
        host.deadline_s = self.client.seams.clock.wall() + notice_s
        self.world.loop.call_later(notice_s, self._lose, host, True)

    async def _vanish(self) -> None:
        if self._workers():
            self._lose(self._random.choice(self._workers()), False)

    def _lose(self, host: Host, is_reclaimed: bool) -> None:
        if not host.is_alive:
            return
        self.world.lose(host, is_reclaimed=is_reclaimed)
        # A host that Ray has not reclaimed keeps its node for a day, so here it always returns.
        must_return = not is_reclaimed and not self.world.spec.is_elastic
        if must_return or self._random.random() < 0.4:
            delay_s = self._random.choice([0.5, 10, 60])
            self.world.loop.call_later(delay_s, self.ray.join, host.machine.address)

    async def _crash(self) -> None:
        if self.world.actors:
            self._random.choice([*self.world.actors.values()]).crash()

    async def _restart_api(self) -> None:
        self.world.kill("api-0")
        await asyncio.sleep(self._random.uniform(0.1, 3))
        await self.world.start("api-0")

    async def _run_task(self) -> None:
        host = self._random.choice(self.ray.live)
        key = f"task-{next(self.ray.numbers)}"
        if host.allocate(key, "user", {"CPU": host.free()["CPU"]}):
            self.world.loop.call_later(self._random.uniform(1, 30), host.allocations.pop, key)

    async def _taint(self) -> None:
        nodes = (await self.client.list("nodes"))["items"]
        if nodes:
            await self.add_user_taint(meta.name(self._random.choice(nodes)))

    async def add_user_taint(self, name: str) -> None:
        node = await self.client.get("nodes", name)
        if USER_TAINT not in taints(node):
            node["spec"]["taints"] = [*taints(node), USER_TAINT]
            await self.client.update("nodes", node)

    async def _scale_like_ray(self) -> None:
        """Start a host for unmet demand, and stop the workers that are idle."""
        busy_s: dict[str, float] = {}
        while self.world.spec.is_elastic:
            await asyncio.sleep(5)
            now_s = self.world.loop.time()
            usable = {host.machine.node_id for host in self.ray.live if host.deadline_s is None}
            if any(usable <= set(present) for _, present in self.ray.demands.values()):
                await self._join()
            with_actors = [actor.host for actor in self.world.actors.values()]
            for host in self._workers():
                if host.allocations or any(host is each for each in with_actors):
                    busy_s[host.machine.node_id] = now_s
                if now_s - busy_s.setdefault(host.machine.node_id, now_s) > RAY_IDLE_S:
                    self.world.lose(host, is_reclaimed=True)

    # The invariants.

    async def _check_continuously(self) -> None:
        while not (problems := [*self._resources_given_out_twice()]):
            await asyncio.sleep(0.1)
        self.violated(problems[0])

    def _check_taints(self, _kind: str, old: Object | None, new: Object | None) -> None:
        if old is None or new is None or old["metadata"]["uid"] != new["metadata"]["uid"]:
            return
        if USER_TAINT in taints(old) and USER_TAINT not in taints(new):
            self.violated(f"the user's taint of {meta.name(new)} was erased")

    def _resources_given_out_twice(self) -> Iterator[str]:
        for host in self.ray.live:
            running = [
                pod.name
                for (node_id, _), pods in self.world.pods_of.items()
                if node_id == host.machine.node_id
                for pod in pods.values()
                if pod.running
            ]
            used = sum(POD_CPUS[name.partition("-")[0]] for name in running)
            held = [each.bundle for each in host.allocations.values() if each.owner != "user"]
            reserved = sum(bundle["CPU"] for bundle in held)
            if used > reserved:
                yield f"{running} use {used} CPUs of {host.machine.address}, but reserve {reserved}"

    async def _recover(self) -> None:
        """Require that the cluster serves a workload, and that nothing stays behind without one."""
        if not self.world.spec.is_elastic:
            self.ray.join()
        for replicas in (5, 0):
            await self.scale(replicas)
            await self.settle(replicas)
        await self.client.delete("daemonsets.apps", "agent", "default")
        await self._wait_for_none(self._reservations_left)

    async def settle(self, replicas: int) -> None:
        await self._wait_for_none(lambda: self._unsettled(replicas))

    async def _wait_for_none(self, find_problems: Callable[[], Awaitable[list[str]]]) -> None:
        end_s = self.world.loop.time() + SETTLE_S
        while (problems := await find_problems()) and not self._report.violations:
            if self.world.loop.time() > end_s:
                self.violated(f"never settled: {'; '.join(problems)}")
            await asyncio.sleep(3)

    async def _reservations_left(self) -> list[str]:
        return [f"{host.allocations[key]} is left" for host, key in self.ray.reservations()]

    async def _unsettled(self, replicas: int) -> list[str]:
        nodes = (await self.client.list("nodes"))["items"]
        pods = (await self.client.list("pods", label_selector="app=web"))["items"]
        problems = [problem for node in nodes for problem in self._problems_of(node)]
        ready = sum(meta.condition_is(pod, "Ready") for pod in pods)
        if not ready == len(pods) == replicas:
            problems.append(f"{ready} of {len(pods)} pods are ready, for {replicas} replicas")
        states = self.world.supervisor.picture()
        actors = {name: each["host"] for name, each in states.items() if each["kind"] == "node"}
        if sorted(actors) != sorted(map(meta.name, nodes)):
            problems.append(f"the actors {sorted(actors)} differ from the Nodes")
        is_idle = self.world.spec.is_elastic and not replicas
        expected = [self.world.head] if is_idle else self.ray.live
        if sorted(actors.values()) != sorted(host.machine.pin for host in expected):
            problems.append(f"the nodes {actors} do not match the {len(expected)} hosts")
        for host, key in self.ray.reservations():
            if host.allocations[key].owner.split("/")[2] not in actors:
                problems.append(f"{host.allocations[key]} is left without its node")
        if self.ray.demands:
            problems.append("Ray's autoscaler is still asked for hosts")
        return problems

    def _problems_of(self, node: Object) -> Iterator[str]:
        name = meta.name(node)
        if others := [taint["key"] for taint in taints(node) if taint != USER_TAINT]:
            yield f"{name} has the taints {others}"


def _in_default(obj: Object) -> Object:
    return obj | {"metadata": obj["metadata"] | {"namespace": "default"}}
