"""Scripted situations that random faults and users rarely or never produce.

A scenario replaces a seed's faults. The seed's users still act, in another namespace.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from unittest import mock

from actors.seams import Randomness
from actors.seams.randomness import seeded_randomness
from cluster.client import Client
from cluster.client.reflector import Reflector
from cluster.lab.simulation import demand, manifests
from cluster.lab.simulation.nemesis import Fault, Nemesis
from cluster.lab.simulation.schedules import FAULTY_S
from cluster.lab.simulation.world import World
from cluster.lab.verify.history import History
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_NAMESPACE, _NAME = "scenario", "subject"
_LABELS = {"app": _NAME}
_POD = {"containers": [{"name": "c", "image": "sim:v1"}]}
_WORKLOAD = {
    "selector": {"matchLabels": _LABELS},
    "template": {"metadata": {"labels": _LABELS}, "spec": _POD},
}
_SUSPEND = ("suspend", "suspend_midway")
_CLOCK = (*_SUSPEND, "clock_ahead", "clock_behind")
_REACTION_S = 6.0
"""Enough virtual time for controllers and kubelets to act on a change."""


@dataclass(frozen=True)
class Scenario:
    """The schedule that plays one of `SCENARIOS`."""

    name: str
    command = ""

    @property
    def options(self) -> str:
        return f" --scenario {self.name}"

    async def play(
        self, world: World, nemesis: Nemesis, client: Client, history: History
    ) -> tuple[list[Any], list[str]]:
        await client.create("namespaces", manifests.namespace(_NAMESPACE))
        await asyncio.sleep(_REACTION_S)
        await SCENARIOS[self.name](world, client, history)
        await asyncio.sleep(max(0.0, FAULTY_S - world.loop.time()))
        return [self.name], []


async def _create(client: Client, resource: str, spec: Object, wait_s: float = _REACTION_S) -> None:
    obj = {"metadata": {"name": _NAME, "labels": _LABELS}, "spec": spec}
    await client.create(resource, obj, "" if resource == "nodes" else _NAMESPACE)
    await asyncio.sleep(wait_s)


@contextlib.contextmanager
def _stale_caches(kind: str) -> Iterator[None]:
    """Delay the watch events of one kind until the block exits."""
    take, delayed = Reflector._take, []

    def delay(reflector: Reflector, event_type: str, obj: Object) -> None:
        if obj.get("kind") == kind:
            delayed.append((reflector, event_type, obj))
        else:
            take(reflector, event_type, obj)

    with mock.patch.object(Reflector, "_take", delay):
        yield
    for event in delayed:
        take(*event)


async def _deleted_owner(world: World, client: Client, history: History) -> None:
    """Create a pod that matches a deleted ReplicaSet, which is still cached."""
    await _create(client, "replicasets.apps", _WORKLOAD | {"replicas": 0})
    with _stale_caches("ReplicaSet"):
        await client.delete("replicasets.apps", _NAME, _NAMESPACE)
        await asyncio.sleep(2.0)
        await _create(client, "pods", _POD, 1.0)


def _plan_clock_faults(randomness: Randomness, world: World, until_s: float) -> list[Fault]:
    """Generate suspends and clock steps on random hosts, from now on."""
    hosts = [*world.servers, *world.managers, *world.schedulers, *world.nodes]
    faults = []
    at_s = world.loop.time()
    while at_s < until_s:
        lasts_s = min(randomness.uniform(1.0, 20.0), until_s - at_s)
        host = randomness.choice(hosts)
        # A simulated container starts and exits at a date, so a step would change its behaviour.
        kind = randomness.choice(_SUSPEND if host in world.nodes else _CLOCK)
        faults.append(Fault(at_s, kind, host, lasts_s))
        at_s += randomness.expovariate(1 / 3.0)
    return faults


async def _clocks(world: World, client: Client, history: History) -> None:
    """Suspend random hosts, and step their clocks in both directions."""
    randomness = seeded_randomness(f"{world.seed}/clocks")
    await Nemesis(world, randomness).execute(_plan_clock_faults(randomness, world, FAULTY_S))


async def _stale_job(world: World, client: Client, history: History) -> None:
    """Let a Job's pods finish while the controller does not see its own status updates."""
    metadata = {"annotations": {"sim/run-s": "5", "sim/exit": "0"}}
    template = {"metadata": metadata, "spec": _POD | {"restartPolicy": "Never"}}
    await _create(client, "jobs.batch", {"completions": 1, "template": template}, 4.0)
    with _stale_caches("Job"):
        await asyncio.sleep(_REACTION_S)


async def _silent_node(world: World, client: Client, history: History) -> None:
    """Kill the kubelet of a StatefulSet's pod, whose container keeps running."""
    await _create(client, "statefulsets.apps", _WORKLOAD | {"serviceName": _NAME})
    pod = await client.get("pods", f"{_NAME}-0", _NAMESPACE)
    world.kill(pod["spec"]["nodeName"])


async def _deleted_node(world: World, client: Client, history: History) -> None:
    """Delete a Node that has a pod and no kubelet."""
    await _create(client, "nodes", {"taints": [{"key": _NAME, "effect": "NoSchedule"}]}, 1.0)
    await _create(client, "pods", _POD | {"nodeName": _NAME}, 1.0)
    await client.delete("nodes", _NAME)


async def _spent_budget(world: World, client: Client, history: History) -> None:
    """Evict all pods of a budget that allows one disruption."""
    await _create(client, "replicasets.apps", _WORKLOAD | {"replicas": 3})
    budget = {"selector": _WORKLOAD["selector"], "minAvailable": 2}
    await _create(client, "poddisruptionbudgets.policy", budget)
    for pod in (await client.list("pods", _NAMESPACE))["items"]:
        name = pod["metadata"]["name"]
        history.blamed.add(pod["metadata"]["uid"])
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        with contextlib.suppress(ApiError):
            await client.create("pods", eviction, _NAMESPACE, subresource="eviction", name=name)


async def _leader(client: Client) -> str:
    lease = await client.get("leases.coordination.k8s.io", "kube-controller-manager", "kube-system")
    return str(lease["spec"]["holderIdentity"]).partition("_")[0]


async def _paused_leader(world: World, client: Client, history: History) -> None:
    """Pause the leading manager for longer than its Lease, while it creates pods."""
    host = world.machines[await _leader(client)]
    world.when_pods_change.append(host.pause)
    await _create(client, "replicasets.apps", _WORKLOAD | {"replicas": 6}, 2 * _REACTION_S)
    host.resume()


async def _broken_watch(world: World, client: Client, history: History) -> None:
    """Reset the managers' connections between two changes of a StatefulSet."""
    await _create(client, "statefulsets.apps", _WORKLOAD | {"serviceName": _NAME})
    await client.patch("statefulsets.apps", _NAME, {"metadata": {"labels": None}}, _NAMESPACE)
    await asyncio.sleep(0.05)
    for manager, server in itertools.product(world.managers, world.servers):
        world.fabric.reset_some(manager, server, 1.0)
    await client.patch("statefulsets.apps", _NAME, {"spec": {"replicas": 2}}, _NAMESPACE)


async def _job_on_a_lost_node(world: World, client: Client, history: History) -> None:
    """Delete the Node of a Job that waits for its pod to fail."""
    await _create(client, "nodes", {"taints": [{"key": _NAME, "effect": "NoSchedule"}]}, 1.0)
    template = {"spec": _POD | {"restartPolicy": "Never", "nodeName": _NAME}}
    spec = {"backoffLimit": 0, "podReplacementPolicy": "Failed", "template": template}
    await _create(client, "jobs.batch", spec, 1.0)
    await client.delete("nodes", _NAME)


async def _emptied_partition(world: World, client: Client, history: History) -> None:
    """Delete the only pod below a partition, and refuse its replacement for a while."""
    spec = _WORKLOAD | {"updateStrategy": {"rollingUpdate": {"partition": 1}}}
    await _create(client, "statefulsets.apps", spec)
    canary = {"spec": {"template": manifests.healthy(2)}}
    await client.patch("statefulsets.apps", _NAME, canary, _NAMESPACE)
    await _create(client, "resourcequotas", {"hard": {"pods": "0"}}, 1.0)
    await client.delete("pods", f"{_NAME}-0", _NAMESPACE)
    await asyncio.sleep(_REACTION_S)
    await client.delete("resourcequotas", _NAME, _NAMESPACE)


async def _autoscaler_failover(world: World, client: Client, history: History) -> None:
    """Kill the leading manager at the moment when an autoscaler's demand drops."""
    await _create(client, "replicasets.apps", _WORKLOAD, 0.0)
    await _create(client, "horizontalpodautoscalers", manifests.autoscaler(_NAME)["spec"], 0.0)
    await asyncio.sleep(demand.PHASE_S - world.loop.time())
    world.kill(await _leader(client))


SCENARIOS = {
    "deleted-owner": _deleted_owner,
    "stale-job": _stale_job,
    "clocks": _clocks,
    "silent-node": _silent_node,
    "deleted-node": _deleted_node,
    "spent-budget": _spent_budget,
    "paused-leader": _paused_leader,
    "broken-watch": _broken_watch,
    "job-on-a-lost-node": _job_on_a_lost_node,
    "emptied-partition": _emptied_partition,
    "autoscaler-failover": _autoscaler_failover,
}
