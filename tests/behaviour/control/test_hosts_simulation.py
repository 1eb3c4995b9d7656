"""The supervisor, the Ray provider and reservations on a simulated Ray, in virtual time."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable

import pytest
from host_simulation import contract
from host_simulation.bugs import PLANTED
from host_simulation.ray_cluster import SimulatedHosts, SimulatedRay
from host_simulation.run import run_seed
from host_simulation.scenarios import ELASTIC_SEED, SCENARIOS
from random_cases import first_seed

from actors.seams import Hosts
from actors.seams.clock import SystemClock
from actors.simulation.loop import VirtualLoop


@pytest.mark.parametrize("check", contract.CHECKS)
def test_the_simulated_ray_keeps_the_contract(check: Callable[[Hosts], Awaitable[None]]) -> None:
    ray = SimulatedRay(random.Random(1))
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(check(SimulatedHosts(ray, ray.join(), SystemClock())))
    assert ray.reservations() == []


@pytest.mark.parametrize("offset", [0, 1])
def test_random_faults_leave_no_taint_actor_or_reservation(offset: int) -> None:
    seed = first_seed() + offset
    print(f"scripts/simulate hosts --seeds {seed} --verbose")
    report = run_seed(seed)
    assert report.violations == []
    assert report.calls["reserve"] > 0


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_scripted_fault_is_survived(name: str) -> None:
    assert run_seed(ELASTIC_SEED, SCENARIOS[name]).violations == []


@pytest.mark.more
@pytest.mark.parametrize("name", PLANTED)
def test_a_planted_bug_is_found(name: str) -> None:
    bug = PLANTED[name]
    with bug.patch():
        violations = run_seed(ELASTIC_SEED, SCENARIOS[bug.scenario]).violations
    assert bug.violation in "".join(violations[:1])
