"""Experiments as API objects: their status, their events, and how they are stopped."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from importlib import resources
from typing import Any

import pytest
from patience import output_with

from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.lab.chaos import experiment_objects
from cluster.lab.chaos.runner import Tell
from cluster.lab.chaos.spec import schema
from raykube.testing import dev_cluster

pytestmark = pytest.mark.needs("control-plane", "kubectl")

FILES = resources.files("cluster.lab.chaos")
PLURAL = "experiments.chaos.raykube.dev"


@pytest.fixture(scope="module")
def kube() -> Iterator[Any]:
    with dev_cluster() as cluster:
        cluster.apply(schema.definition())
        cluster.kubectl("wait", "crd", "--all", "--for=condition=Established")
        yield cluster


def apply(kube: Any, name: str) -> str:
    kube.apply(FILES.joinpath("catalogue", f"{name}.yaml").read_text())
    return name


def run_next(
    kube: Any, perform: experiment_objects.Perform, *, allow_commands: bool = False
) -> None:
    async def main() -> None:
        client = Client(ClientConfig.from_kubeconfig(kube.kubeconfig), system_seams())
        try:
            waiting = await experiment_objects.next_waiting(client)
            assert waiting is not None
            await experiment_objects.run(client, waiting, perform, allow_commands=allow_commands)
        finally:
            await client.close()

    asyncio.run(main())


async def fails(_request: Any, tell: Tell) -> dict[str, Any]:
    tell("   5.0 s  Kill store-1")
    return {"verdict": "Failed", "reasons": ["a write is lost"], "figures": {"lostWrites": 1}}


def test_faults_and_the_verdict_are_events(kube: Any) -> None:
    name = apply(kube, "store-killed")
    run_next(kube, fails)
    assert kube.get("experiment", name)["status"]["figures"] == {"lostWrites": 1}
    texts = ("started with seed", "5.0 s  Kill store-1", "Warning  Failed", "a write is lost")
    output_with(
        lambda: kube.kubectl("describe", "experiment", name).partition("Events:")[2], *texts
    )


def test_an_experiment_whose_server_died_is_undecided(kube: Any) -> None:
    async def dies(*_: Any) -> dict[str, Any]:
        raise MemoryError

    name = apply(kube, "node-killed")
    with pytest.raises(MemoryError):
        run_next(kube, dies)
    run_next(kube, fails)
    assert kube.get("experiment", name)["status"]["phase"] == "Undecided"


def test_a_verdict_that_cannot_be_written_is_logged(kube: Any, monkeypatch, caplog) -> None:
    name = apply(kube, "dns-silent")
    monkeypatch.setattr(experiment_objects, "STATUS_TRIES", 1)
    with kube.api_fault("Error", code=500, requests={"resources": [f"{PLURAL}/status"]}):
        run_next(kube, fails)
    kube.kubectl("delete", "experiment", name)
    assert f"failed to write the phase Failed to the status of Experiment {name}" in caplog.text


def test_deleting_an_experiment_stops_it_and_a_recreated_one_runs(kube: Any) -> None:
    async def is_replaced(*_: Any) -> Any:
        await asyncio.to_thread(kube.kubectl, "delete", "experiment", name)
        await asyncio.to_thread(apply, kube, name)
        await asyncio.Event().wait()

    name = apply(kube, "cpu-busy")
    run_next(kube, is_replaced)
    apply(kube, name)
    assert "status" not in kube.get("experiment", name)
    run_next(kube, fails)
    assert kube.get("experiment", name)["status"]["phase"] == "Failed"


def test_an_edited_experiment_runs_again_and_its_status_names_the_generation(kube: Any) -> None:
    async def passes(*_: Any) -> dict[str, Any]:
        return {"verdict": "Passed", "reasons": []}

    name = apply(kube, "memory-used")
    run_next(kube, passes)
    kube.kubectl("patch", "experiment", name, "--type=merge", "-p", '{"spec": {"duration": "9s"}}')
    status = kube.get("experiment", name)["status"]
    assert (status["phase"], status["observedGeneration"]) == ("Passed", 1)
    run_next(kube, fails)
    status = kube.get("experiment", name)["status"]
    assert (status["phase"], status["observedGeneration"]) == ("Failed", 2)


@pytest.mark.parametrize(("allowed", "phase"), [(False, "Invalid"), (True, "Failed")])
def test_checks_that_run_commands_need_permission(kube: Any, allowed: bool, phase: str) -> None:
    name = apply(kube, "dns-failing")
    check = '{"spec": {"checks": [{"name": "mine", "command": ["true"]}]}}'
    kube.kubectl("patch", "experiment", name, "--type=merge", "-p", check)
    run_next(kube, fails, allow_commands=allowed)
    status = kube.get("experiment", name)["status"]
    kube.kubectl("delete", "experiment", name)
    assert status["phase"] == phase
    assert ("--allow-commands" in status["reasons"][0]) != allowed
