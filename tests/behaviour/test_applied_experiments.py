"""Experiments as objects of the API: their status, their events, and what ends them."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from importlib import resources
from typing import Any

import pytest

from cluster.chaos import served
from cluster.chaos.runner import Tell
from raykube.testing import dev_cluster

FILES = resources.files("cluster.chaos")
PLURAL = "experiments.chaos.raykube.dev"


@pytest.fixture(scope="module")
def kube() -> Iterator[Any]:
    with dev_cluster() as cluster:
        cluster.apply(FILES.joinpath("definition.yaml").read_text())
        cluster.kubectl("wait", "crd", "--all", "--for=condition=Established")
        yield cluster


def apply(kube: Any, name: str) -> str:
    kube.apply(FILES.joinpath("catalogue", f"{name}.yaml").read_text())
    return name


async def fails(_obj: Any, _seed: int, tell: Tell) -> dict[str, Any]:
    tell("   5.0 s  Kill store-1")
    return {"verdict": "Failed", "reasons": ["a write is lost"], "figures": {"lostWrites": 1}}


def test_faults_and_the_verdict_are_events(kube: Any) -> None:
    name = apply(kube, "store-killed")
    asyncio.run(served.run_next(kube.kubeconfig, fails))
    assert kube.get("experiment", name)["status"]["figures"] == {"lostWrites": 1}
    events = kube.kubectl("describe", "experiment", name).partition("Events:")[2]
    for text in ("started with seed", "5.0 s  Kill store-1", "Warning  Failed", "a write is lost"):
        assert text in events


def test_one_whose_server_died_is_undecided(kube: Any) -> None:
    async def dies(*_: Any) -> dict[str, Any]:
        raise MemoryError

    name = apply(kube, "node-killed")
    with pytest.raises(MemoryError):
        asyncio.run(served.run_next(kube.kubeconfig, dies))
    asyncio.run(served.run_next(kube.kubeconfig, fails))
    assert kube.get("experiment", name)["status"]["phase"] == "Undecided"


def test_a_verdict_that_cannot_be_written_is_logged(kube: Any, monkeypatch, caplog) -> None:
    name = apply(kube, "dns-silent")
    monkeypatch.setattr(served, "STATUS_TRIES", 1)
    with kube.api_fault("Error", code=500, requests={"resources": [f"{PLURAL}/status"]}):
        asyncio.run(served.run_next(kube.kubeconfig, fails))
    kube.kubectl("delete", "experiment", name)
    assert f"{name} is Failed, but its status cannot say so" in caplog.text


def test_to_delete_one_ends_its_run_and_a_new_one_of_that_name_is_run(kube: Any) -> None:
    async def is_replaced(*_: Any) -> Any:
        await asyncio.to_thread(kube.kubectl, "delete", "experiment", name)
        await asyncio.to_thread(apply, kube, name)
        await asyncio.Event().wait()

    name = apply(kube, "cpu-busy")
    asyncio.run(served.run_next(kube.kubeconfig, is_replaced))
    apply(kube, name)
    assert "status" not in kube.get("experiment", name)
    asyncio.run(served.run_next(kube.kubeconfig, fails))
    assert kube.get("experiment", name)["status"]["phase"] == "Failed"
