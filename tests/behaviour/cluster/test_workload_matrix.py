"""No planted server passes and no correct one fails, for each kind of workload and each fault."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import planted_server
import pytest
from cluster_commands import Cluster
from patience import eventually, timeout
from planted_server import CORRECT, PLANTED
from random_cases import first_seed

from cluster.lab.chaos import execution
from cluster.lab.chaos.spec import experiment
from cluster.machinery import disk_faults

pytestmark = pytest.mark.needs("fuse", "pod-networks")
KINDS = {
    "set": {"settle": "1s"},
    "register": {},
    "lock": {"hold": "1m"},  # A server can forget a lock only while a client holds it.
    "list-append": {"settle": "1s", "consistency": "strict-serializable"},
}
FAULTS = {"KillContainer": {}, "Partition": {"for": "3s"}, "PowerOff": {"for": "1s"}}


@pytest.fixture(autouse=True)
def default_verdicts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("RAYKUBE_EXCUSE_STARVATION")


def server(kind: str, fault: str) -> dict[str, Any]:
    container = {
        "name": "server",
        "image": "raykube.dev/host-files",
        "command": ["python3", "-Sc", Path(planted_server.__file__).read_text()],
        "env": [{"name": "FAULT", "value": fault}],
        "resources": {"requests": {"cpu": "100m"}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    annotations = {disk_faults.ANNOTATION: "data"} if fault == "PowerOff" else {}
    spec = {"containers": [container], "volumes": [{"name": "data", "emptyDir": {}}]}
    metadata = {"name": kind, "annotations": annotations}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def request(pod: dict[str, Any], fault: str, behaviours: Sequence[str]) -> execution.Request:
    kind, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
    small = {"containers": [{"name": "client", "resources": {"requests": {"cpu": "20m"}}}]}
    client = {"python": f"{planted_server.__file__}:Client", "podTemplate": {"spec": small}}
    common = {"kind": kind, "namespace": namespace, "client": client, **KINDS[kind]}
    common |= {"clients": 2, "operationsPerSecond": 8}
    workloads = []
    for behaviour in behaviours:
        endpoints = [f"{pod['status']['podIP']}/{behaviour}"]
        if behaviour == "replicated":
            endpoints.append(f"{endpoints[0]}/{'peer' if kind == 'lock' else 'replica'}")
        workloads.append(common | {"name": f"{kind}-{behaviour}", "endpoints": endpoints})
    target = {"pods": {"namespace": namespace, "names": [kind]}}
    spec = {
        "duration": "8s",
        "load": {"clients": 0},
        "objectives": {"recovery": "15s", "stableFor": "2s"},
        "workloads": workloads,
        "faults": [{"action": fault, "target": target, "after": "3s", **FAULTS[fault]}],
    }
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    parsed = experiment.read(head | {"metadata": {"name": kind}, "spec": spec})
    return execution.Request(parsed, first_seed(), b"", "")


def verdicts(
    cluster: Cluster, namespace: str, plan: Mapping[str, tuple[str, Sequence[str]]]
) -> list[str]:
    """Run a fault against some behaviours for each kind, and check that no verdict is wrong."""
    eventually(lambda: cluster.out("get", "serviceaccounts", "-n", namespace, "-o", "name"))
    manifests = "\n".join(json.dumps(server(kind, fault)) for kind, (fault, _) in plan.items())
    cluster.kubectl("create", "-n", namespace, "-f-", stdin=manifests)
    cluster.kubectl("wait", "-n", namespace, "--for=condition=Ready", "pod", "--all", timeout())
    pods = cluster.get("pods", "-n", namespace)["items"]

    async def perform() -> list[Any]:
        requests = (request(pod, *plan[pod["metadata"]["name"]]) for pod in pods)
        directory = str(cluster.folder)
        return await asyncio.gather(*(execution.perform(directory, r, print) for r in requests))

    outcomes, wrong = [], []
    for result in asyncio.run(perform()):
        assert [fault["tookEffect"] for fault in result["faults"]] == [True], result["reasons"]
        for history in result["histories"]:
            name, verdict = history["name"], history["verdict"]
            print("verdict:", result["faults"][0]["action"], name, verdict, history["reasons"][:1])
            is_correct = name.removeprefix(f"{history['kind']}-") in CORRECT
            outcomes.append(verdict)
            if verdict == ("Failed" if is_correct else "Passed"):
                wrong.append((name, history["claims"]))
    assert not wrong
    return outcomes


@contextlib.contextmanager
def busy_processes(count: int) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            # Linux may share the CPU by session, and would then slow down only this process.
            command = ["sh", "-c", "while kill -0 $PPID; do :; done"]
            process = stack.enter_context(subprocess.Popen(command, start_new_session=True))
            stack.callback(process.kill)
        yield


def test_a_sample(cluster: Cluster, namespace: str) -> None:
    seed = first_seed()
    print(f"RAYKUBE_SEED={seed}")
    choose = random.Random(seed).choice
    faults = [*FAULTS, choose([*FAULTS])]
    plan = {
        kind: (fault, [choose(CORRECT), choose(PLANTED)])
        for kind, fault in zip(KINDS, faults, strict=True)
    }
    assert {"Passed", "Failed"} <= {*verdicts(cluster, namespace, plan)}


@pytest.mark.more
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("busy", [0, 20], ids=["idle", "busy"])
def test_all_servers(cluster: Cluster, namespace: str, busy: int, fault: str) -> None:
    with busy_processes(busy):
        outcomes = verdicts(cluster, namespace, dict.fromkeys(KINDS, (fault, CORRECT + PLANTED)))
    assert busy or outcomes.count("Undecided") <= 0.05 * len(outcomes)
