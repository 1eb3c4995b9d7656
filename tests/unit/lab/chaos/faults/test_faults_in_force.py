"""A fault stays in force when pods are replaced and components restart, or cannot pass."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from actors.errors import ActorError
from actors.injection import Injection
from actors.seams.randomness import seeded_randomness
from actors.simulation.loop import VirtualLoop
from cluster.lab.chaos.faults.actions import Actions
from cluster.lab.chaos.faults.components import RunningComponents
from cluster.lab.chaos.faults.evidence import Occurrence
from cluster.lab.chaos.spec.experiment import read
from cluster.lab.results import effects

HEAD = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment", "metadata": {"name": "x"}}
ALL = {"pods": {}, "percent": 100}


def named(*names: str) -> dict[str, Any]:
    return {"pods": {"names": [*names]}, "percent": 100}


class Cluster:
    """A fake API server, and one fake kubelet with the pods a, b and c at 10.0.0.1 to .3."""

    def __init__(self) -> None:
        self.pods: dict[str, Any] = {}
        self.held: dict[str, Injection] = {}
        self.is_down, self.warnings = False, list[str]()
        for number, name in enumerate("abc", 1):
            self.start(name, number)

    def start(self, name: str, number: int, state: str = "running") -> None:
        containers = [{"name": "db", "state": {state: {}}}]
        self.pods[name] = {
            "metadata": {"name": name, "namespace": "default", "uid": str(number)},
            "spec": {"nodeName": "node-0"},
            "status": {
                "phase": "Running",
                "podIP": f"10.0.0.{number}",
                "containerStatuses": containers,
            },
        }

    async def list(self, *_: str, **__: str) -> dict[str, Any]:
        return {"items": copy.deepcopy([*self.pods.values()])}

    async def find(self, _resource: str, name: str, _namespace: str) -> Any:
        return self.pods.get(name)

    def picture(self) -> dict[str, Any]:
        return {"node-0": {"kind": "node", "pid": 1, "phase": "running"}}

    async def inject(self, _name: str, injection: Injection) -> dict[str, Any]:
        if self.is_down:
            raise ActorError("node-0 is down")
        if injection.fault == "heal":
            del self.held[injection.id]
        elif injection.fault != "evidence":
            self.held[injection.id] = injection
        return {name: {"hits": 1, "status": {"warnings": self.warnings}} for name in self.held}

    def links(self) -> set[tuple[str, str, str]]:
        """Return the last digits of the pods and peers of each rule, and its direction."""
        rules = (injection.settings for injection in self.held.values())
        return {
            (*("".join(a[-1] for a in rule[end]) for end in ("pods", "peers")), rule["direction"])
            for rule in rules
        }

    def run(
        self, after_5_s: Callable[[], Awaitable[None] | None] = lambda: None, **fault: Any
    ) -> Any:
        spec = {"faults": [{"action": "Partition", "for": "30s", **fault}]}
        occurrence = Occurrence(read(HEAD | {"spec": spec}).faults[0])

        async def change() -> None:
            await asyncio.sleep(5)
            await (after_5_s() or asyncio.sleep(0))

        async def main() -> None:
            await Actions(self, self, seeded_randomness(1)).do(occurrence)
            await asyncio.gather(occurrence.follow(30), change())

        with asyncio.Runner(loop_factory=VirtualLoop) as runner:
            runner.run(main())
        return occurrence.summary()


@pytest.fixture
def cluster() -> Cluster:
    return Cluster()


@pytest.mark.parametrize(
    ("replaced", "link"), [("a", ("9", "2")), ("b", ("1", "9")), ("c", ("1", "2"))]
)
def test_both_ends_of_a_partition_follow_a_replaced_pod(
    cluster: Cluster, replaced: str, link: tuple[str, str]
) -> None:
    """Invariant: A fault follows replaced pods and restarted components, or the run cannot pass.

    Implemented in `chaos.injector`, `chaos.pod_groups`.
    """
    fault = cluster.run(lambda: cluster.start(replaced, 9), target=named("a"), to=named("b"))
    assert (cluster.links(), fault["tookEffect"]) == ({(*link, "both")}, True)


def test_a_partition_whose_other_side_is_gone_cuts_nothing(cluster: Cluster) -> None:
    cluster.run(lambda: cluster.pods.__delitem__("b"), target=named("a"), to=named("b"))
    assert not cluster.links()


@pytest.mark.parametrize(("amount", "pods"), [({"percent": 100}, "1239"), ({"count": 3}, "123")])
def test_an_additional_pod_is_hit_only_if_all_are_targets(
    cluster: Cluster, amount: dict[str, int], pods: str
) -> None:
    cluster.run(lambda: cluster.start("d", 9), target={"pods": {}, **amount})
    assert cluster.links() == {(pods, "", "both")}


def test_a_replacement_with_another_name_keeps_its_side_of_a_shape(cluster: Cluster) -> None:
    def replace() -> None:
        del cluster.pods["a"]
        cluster.start("d", 9)

    fault = cluster.run(replace, target=ALL, shape="Halves")
    others = "".join(sorted(cluster.pods[name]["metadata"]["uid"] for name in fault["cuts"]["a"]))
    assert ("9", others, "both") in cluster.links()


def test_a_packet_between_two_targets_can_be_delayed_only_once(cluster: Cluster) -> None:
    network = {"delay": "1s", "oncePerPacket": True}
    cluster.run(action="Network", network=network, target=named("a", "b"), to=named("b", "c"))
    assert cluster.links() == {("1", "23", "both"), ("2", "23", "out"), ("2", "3", "in")}


@pytest.mark.parametrize(
    ("fault", "down_s", "doubt"),
    [
        ({"target": named("a")}, 8, "because node-0 restarted"),
        ({"target": named("a")}, 999, "because node-0 did not respond"),
        ({"target": {"name": "node-0"}, "action": "Clock", "clock": {"ahead": "1s"}}, 8, ""),
    ],
)
def test_a_restart_lifts_a_fault_only_until_it_is_injected_again(
    cluster: Cluster, fault: dict[str, Any], down_s: float, doubt: str
) -> None:
    async def restart() -> None:
        cluster.is_down, cluster.held = True, {}
        await asyncio.sleep(down_s)
        cluster.is_down = False

    summary = cluster.run(restart, **fault)
    assert summary["tookEffect"] == (not doubt)
    assert effects.doubt(summary).endswith(doubt)
    [periods] = summary["inForce"].values()
    assert [end_s - start_s for start_s, end_s in periods] == pytest.approx(
        [5, 17] if down_s < 30 else [5], abs=1
    )


def test_a_kubelets_warnings_reach_the_verdict(cluster: Cluster) -> None:
    cluster.warnings = ["2 processes were missed", "side effect: mmap failed"]
    fault = cluster.run(action="CPU", target=named("a"))
    assert effects.doubt(fault).endswith("was incomplete in a: 2 processes were missed")
    assert [effect["text"] for effect in fault["sideEffects"]] == ["a: mmap failed"]


def test_a_monotonic_clock_that_goes_back_is_a_side_effect(cluster: Cluster) -> None:
    clock = {"ahead": "1h", "clockIds": ["CLOCK_MONOTONIC"]}
    [effect] = cluster.run(action="Clock", clock=clock, target=named("a"))["sideEffects"]
    assert (effect["atSeconds"], "restart the pods" in effect["text"]) == (30, True)


def test_only_running_containers_are_killed(cluster: Cluster) -> None:
    cluster.start("a", 1, "waiting")
    assert sorted(cluster.run(action="KillContainer", target=ALL)["targets"]) == ["b", "c"]


def test_the_second_direction_of_a_partition_does_not_wait_for_the_first() -> None:
    class SlowComponents(RunningComponents):
        def picture(self) -> dict[str, Any]:
            return {name: {"pid": 1} for name in "abc"}

        def addresses(self) -> dict[str, list[str]]:
            return {name: [f"{name}:1"] for name in "abc"}

        async def inject(self, name: str, injection: Injection) -> dict[str, Any]:
            events.append(f"{name} cuts {' '.join(injection.settings['to'])}")
            await asyncio.sleep(0)
            events.append("acknowledged")
            return {}

    events: list[str] = []
    asyncio.run(SlowComponents("").break_links("a", ["b", "c"], Injection("links"), one_way=False))
    assert sorted(events[:3]) == ["a cuts b:1 c:1", "b cuts a:1", "c cuts a:1"]
