"""Stress tests run the user's objects, touch only what they created, and need evidence to pass."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import rate_limited
import yaml
from patience import eventually

from actors.errors import HostUnavailable
from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.handle.cluster import Cluster
from cluster.lab.operator_tests.process import OperatorProcess
from cluster.lab.stress import (
    cleanup,
    generator_pool,
    generator_socket,
    profile,
    remote_generators,
    report,
    runner,
    session,
    steady,
)
from cluster.lab.stress.burner import config
from cluster.lab.stress.burner.jobs import Jobs
from cluster.lab.stress.cleanup import Journal
from cluster.lab.stress.limit import LimitSearch
from cluster.lab.stress.load import Plan, Population
from cluster.lab.stress.manifests import NODE_LABEL
from cluster.lab.stress.pod_tracker import PodTracker
from cluster.lab.stress.remote_generators import GeneratorServer
from cluster.lab.stress.session import RUN_LABEL
from cluster.lab.stress.steady import SteadyLoad
from raykube.testing import dev_cluster

pytestmark = pytest.mark.needs("control-plane", "kubectl")

HEAD = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "StressProfile"}
PATIENT = dict.fromkeys(("create", "delete", "patch", "get", "list", "podStart"), "2m")
EXAMPLES = Path(__file__).parents[3] / "examples" / "stress"
MAP = "{apiVersion: v1, kind: ConfigMap, metadata: {name: 'm-{{.Iteration}}-{{.Replica}}'}}"
POD = """
apiVersion: v1
kind: Pod
metadata: {name: "p-{{.Replica}}"}
spec: {nodeSelector: {no: such-node}, containers: [{name: a, image: a}]}
"""
THRESHOLD = {"conditionType": "Ready", "metric": "P99", "threshold": "1s"}
LATENCY = [{"name": "podLatency", "thresholds": [THRESHOLD]}]
Row = dict[str, Any]


@pytest.fixture(scope="module")
def kube() -> Iterator[Cluster]:
    with dev_cluster() as cluster:
        cluster.patch("node", "node-0", {"metadata": {"labels": {NODE_LABEL: "true"}}})
        yield cluster


class Runs:
    """Runs workloads as the command does. `clean` is the step that a killed run leaves out."""

    _numbers = itertools.count()

    def __init__(self, kube: Cluster, directory: Path) -> None:
        self._kube, self._directory = kube, directory
        self.namespace = f"test-{next(self._numbers)}"
        (directory / "map.yaml").write_text(MAP)
        (directory / "pod.yaml").write_text(POD)

    def play(self, workload: runner.Workload) -> Row:
        run_id = Journal(self._directory / "runs").begin()
        return asyncio.run(runner.run(self._kube.kubeconfig, run_id, workload, print))

    def jobs(self, *jobs: Row, **settings: Any) -> Row:
        common = {"namespace": self.namespace, "namespacedIterations": False, "qps": 100}
        named = [{"name": f"job{n}", **common, **job} for n, job in enumerate(jobs)]
        (file := self._directory / "jobs.yaml").write_text(
            yaml.safe_dump({"global": settings, "jobs": named})
        )
        return self.play(Jobs(config.read(file), limits()))

    def clean(self) -> None:
        async def remove() -> list[str]:
            client = Client(ClientConfig.from_kubeconfig(self._kube.kubeconfig), system_seams())
            try:
                return await Journal(self._directory / "runs").remove_objects(client)
            finally:
                await client.close()

        problems = asyncio.run(remove())
        assert not problems, problems
        for kind in ("namespaces", "customresourcedefinitions"):
            assert self._kube.list(kind, "", RUN_LABEL) == []


@pytest.fixture
def runs(kube: Cluster, tmp_path: Path) -> Iterator[Runs]:
    yield (made := Runs(kube, tmp_path))
    made.clean()


def limits(**spec: Any) -> profile.Profile:
    return profile.parse({**HEAD, "spec": {"p99": PATIENT, **spec}}, EXAMPLES)


def until_measured(monkeypatch: pytest.MonkeyPatch, load: SteadyLoad) -> None:
    """Replace the experiment, which decides the duration, by a wait for a sample of each kind."""

    async def wait(_command: object) -> None:
        def is_measured() -> bool:
            since_s = load.findings.steady_s or 0
            groups = {
                p.group
                for p in load.tracker.pods
                if p.created_s > since_s and "Ready" in p.latencies_s
            }
            return groups == {"pods", "web"} and all(
                {c.verb for c in each.calls if c.invoked_s > since_s and c.outcome == "ok"}
                >= each.spec.p99_s.keys() - {"podStart"}
                for each in load._generators.sets
            )

        while not is_measured():
            await asyncio.sleep(0.1)

    monkeypatch.setattr(steady.faults, "run", wait)


def test_the_objects_of_a_profile_are_churned_and_measured(
    runs: Runs, monkeypatch: pytest.MonkeyPatch
) -> None:
    objects = yaml.safe_load((EXAMPLES / "profile.yaml").read_text())["spec"]["objects"]
    objects = [each | {"count": 1 + bool(each["churnPerSecond"]), "p99": {}} for each in objects]
    load = SteadyLoad(Plan(3, 1, 1, 0, ["wait"]), limits(objects=objects))
    until_measured(monkeypatch, load)
    result = runs.play(load)
    assert (result["verdict"], result["reasons"]) == ("Passed", [])
    names = {row["name"] for row in result["objectives"]}
    assert result["judged"] == ["raykube"]
    assert "the operator of Widget is not judged" in result["warnings"][0]
    assert {"widgets: p99 delete latency", "web: p99 pod startup latency"} <= names


class Host:
    """A generator's component, behind its socket, on a host whose clock is `ahead_s` ahead."""

    def __init__(self, kube: Cluster, path: str, ahead_s: float) -> None:
        client = dataclasses.asdict(ClientConfig.from_kubeconfig(kube.kubeconfig))
        self._config, self._ahead_s = {"client": client, "socket": path}, ahead_s
        self.server = GeneratorServer()
        self.orders: list[str] = []
        self.drops_responses = False
        self._exchanges = itertools.count()

    async def start(self) -> None:
        self.server = GeneratorServer()
        await self.server.start(system_seams(), self._config)

    def disconnect(self) -> None:
        """Remove the socket. A server that stops would still respond to a request in flight."""
        Path(self._config["socket"]).unlink()

    async def exchange(self, request: Any) -> Any:
        if order := request["order"]:
            self.orders.append(order["verb"])
            if order["verb"] == "load":
                request["order"] = order | {"start_s": order["start_s"] - self._ahead_s}
        path, text = self._config["socket"], json.dumps(request)
        response = json.loads(await asyncio.to_thread(generator_socket.forward, path, text))
        if self.drops_responses and next(self._exchanges) % 3 == 2:
            raise HostUnavailable("the response was lost")
        response["clock_s"] += self._ahead_s
        for cell in response["report"]["cells"] if response["report"] else ():
            cell[3] += self._ahead_s
        return response


@pytest.fixture
def hosts(kube: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Host]]:
    monkeypatch.setattr(generator_pool, "POLL_MAX_S", 0.05)
    with tempfile.TemporaryDirectory() as directory:  # A socket's path must be short.
        offsets_s = enumerate((0, 86_400, -3600))
        yield [Host(kube, f"{directory}/{number}", ahead_s) for number, ahead_s in offsets_s]


def spread(runs: Runs, load: SteadyLoad, hosts: list[Host], during_load: Any = None) -> Row:
    """Run a load on the hosts, and call `during_load` once the last host has its order to start."""
    remotes = {f"g{n}": generator_pool.Remote(f"h{n}", h.exchange) for n, h in enumerate(hosts)}
    load.use_cluster("", [], remotes)
    play = load.play

    async def disturb() -> None:
        while "load" not in hosts[-1].orders:
            await asyncio.sleep(0.01)
        await during_load()

    async def play_on_hosts(session: Any, tasks: Any, say: Any) -> None:
        for host in hosts:
            await host.start()
        if during_load:
            tasks.run("test", disturb())
        try:
            await play(session, tasks, say)
        finally:
            for host in hosts:
                await host.server.stop()

    load.play = play_on_hosts
    return runs.play(load)


@pytest.mark.usefixtures("slow_operator")
def test_generators_with_different_clocks_share_a_load_and_every_request_counts_once(
    runs: Runs, kube: Cluster, hosts: list[Host], monkeypatch: pytest.MonkeyPatch
) -> None:
    sent, timed = [], session.timed

    def record(calls: list, verb: str, name: str, *more: Any) -> Any:
        sent.append((verb, name))
        return timed(calls, verb, name, *more)

    monkeypatch.setattr(session, "timed", record)
    hosts[1].drops_responses = True
    foos = rate_limited.FOOS | {"count": 4, "churnPerSecond": 3, "p99": {"ready": "2m"}}
    classes = "{apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, value: 1}"
    objects = [foos, {"name": "classes", "template": classes, "count": 2, "churnPerSecond": 0}]
    load = SteadyLoad(Plan(5, 3, 0, 2.2), limits(objects=objects))
    result = spread(runs, load, hosts)

    created = [name for verb, name in sent if verb == "create"]
    assert len({*created}) == len(created)
    assert len(load.tracker.pods) <= sum(name.startswith("pod-") for name in created)
    assert result["figures"]["podsStarted"] > 5
    for verb in ("create", "delete"):
        assert sum(call.verb == verb for call in load.calls) == sum(v == verb for v, _ in sent)
    # A starved test process makes the generators late, which is the only excuse for no pass.
    assert all("did not run" in each or "fell behind" in each for each in result["reasons"])
    if result["verdict"] == "Passed":
        assert len(created) == (5 + 4 + 2) + 2 * 6
    assert len(result["timeline"]) < 3600
    assert sum(row["answered"] for row in result["timeline"]) >= len(created)
    assert result["subjects"][0]["readyObjects"] == result["subjects"][0]["objects"] > 0
    requests = {each["name"]: each["requests"] for each in result["generators"]}
    assert [*requests] == ["raykube stress", "g0", "g1", "g2"]
    assert min(requests.values()) > 0
    assert sum(requests.values()) == result["figures"]["requests"]
    assert dict(report.rows(result))["load generators"].startswith("4 sent ")
    runs.clean()
    for kind in ("priorityclasses", "flowschemas"):
        assert kube.list(kind, "", RUN_LABEL) == []


@pytest.mark.parametrize(
    ("fate", "reason"),
    [("lost", "does not respond"), ("restarted", "restarted"), ("abandoned", "no request from")],
)
def test_a_run_that_loses_a_generator_is_undecided(
    runs: Runs, hosts: list[Host], monkeypatch: pytest.MonkeyPatch, fate: str, reason: str
) -> None:
    async def disturb() -> None:
        if fate == "abandoned":
            monkeypatch.setattr(remote_generators, "SILENCE_MAX_S", 0)
        elif fate == "lost":
            monkeypatch.setattr(generator_pool, "SILENCE_MAX_S", 0)
            hosts[-1].disconnect()
        else:
            await hosts[-1].server.stop()
            await hosts[-1].start()

    maps = {"name": "maps", "template": "{apiVersion: v1, kind: ConfigMap}", "count": 3}
    result = spread(runs, SteadyLoad(Plan(0, 0, 0, 600), limits(objects=[maps])), hosts, disturb)
    assert result["verdict"] == "Undecided"
    assert "was lost: " in result["reasons"][0]
    assert reason in result["reasons"][0]


def test_a_fill_waits_for_starting_pods_only_while_they_make_progress(
    runs: Runs, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster.lab.stress.load.STARTING_MAX", 2)
    monkeypatch.setattr("cluster.lab.stress.load.STALLED_S", 600)
    peaks, requested = [], PodTracker.requested
    for has_started in (True, False):
        load, backlogs = SteadyLoad(Plan(5, 0, 0, 0.1), limits()), []

        def record(
            tracker: PodTracker, key: str, seen: list = backlogs, has_started: bool = has_started
        ) -> None:
            requested(tracker, key)
            seen.append(tracker.pending)
            if has_started:
                tracker.last_started_s = time.monotonic()

        monkeypatch.setattr(PodTracker, "requested", record)
        runs.play(load)
        runs.clean()
        assert load.tracker.started == 5
        peaks.append(max(backlogs))
    assert peaks == [2, 5]


def test_silently_disabled_churn_is_undecided(runs: Runs, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Population, "churn", lambda *_: asyncio.sleep(0))
    result = runs.play(SteadyLoad(Plan(1, 5, 0, 0.3), limits()))
    assert result["verdict"] == "Undecided"
    assert "objective p99 create latency was not measured" in result["reasons"]


@pytest.mark.more
@pytest.mark.parametrize(("limit", "verdict"), [("1ms", "Failed"), ("2m", "Undecided")])
def test_pods_that_never_start_do_not_pass(
    runs: Runs, monkeypatch: pytest.MonkeyPatch, limit: str, verdict: str
) -> None:
    monkeypatch.setattr(steady, "SETTLE_S", 1.0)
    objects = [{"name": "stuck", "template": POD, "p99": {"podStart": limit}}]
    result = runs.play(SteadyLoad(Plan(0, 0, 0, 1), limits(objects=objects)))
    assert result["verdict"] == verdict
    assert any("steady state was not reached" in reason for reason in result["reasons"])


@pytest.fixture
def slow_operator(kube: Cluster, tmp_path: Path) -> Iterator[None]:
    kube.apply(rate_limited.DEFINITION)
    environment = {"KUBECONFIG": kube.kubeconfig}
    process = OperatorProcess(rate_limited.operator(10), environment, "/", tmp_path / "log")
    process.start()
    try:
        kube.apply(rate_limited.FOO | {"metadata": {"name": "first"}})
        eventually(lambda: "status" in kube.get("foo", "first"))
        yield
    finally:
        process.kill()
        kube.delete("foo", "first")


@pytest.mark.usefixtures("slow_operator")
@pytest.mark.parametrize(
    ("count", "limit", "duration_s"),
    [(3, "500ms", 2), pytest.param(300, "5s", 30, marks=pytest.mark.more)],
)
def test_an_operator_that_falls_behind_fails_although_its_objects_are_replaced(
    runs: Runs, count: int, limit: str, duration_s: float
) -> None:
    foos = rate_limited.FOOS | {"count": count, "churnPerSecond": 20, "p99": {"ready": limit}}
    result = runs.play(SteadyLoad(Plan(0, 0, 0, duration_s), limits(objects=[foos])))
    assert (result["verdict"], result["judged"]) == ("Failed", ["operator", "raykube"])
    assert result["reasons"][0].startswith("foos: p99 reconcile latency")
    assert result["subjects"][0]["readyObjects"] < result["subjects"][0]["objects"]


@pytest.mark.more
@pytest.mark.usefixtures("slow_operator")
def test_the_largest_burst_that_an_operator_handles_in_time_is_found(runs: Runs) -> None:
    foos = rate_limited.FOOS | {"count": 28, "churnPerSecond": 0, "p99": {"ready": "4s"}}
    result = runs.play(LimitSearch(Plan(0, 0, 0, 1), limits(objects=[foos]), "foos.count"))
    assert result["verdict"] == "Passed", result["reasons"]
    assert result["limit"]["passed"] == pytest.approx(40, rel=0.25)


@pytest.mark.parametrize(
    ("ready", "verdict", "reason"),
    [
        ("object.spce.done", "Failed", "no such key: spce"),
        pytest.param(
            "true", "Undecided", "before an operator could see them", marks=pytest.mark.more
        ),
        pytest.param("", "Undecided", "p99.ready needs a condition", marks=pytest.mark.more),
    ],
)
def test_a_wrong_readiness_condition_does_not_pass(
    runs: Runs, monkeypatch: pytest.MonkeyPatch, ready: str, verdict: str, reason: str
) -> None:
    monkeypatch.setattr(steady, "SETTLE_S", 0.0)
    maps = {"name": "maps", "template": "{apiVersion: v1, kind: ConfigMap}", "ready": ready}
    maps |= {"churnPerSecond": 0, "p99": {"ready": "1ms" if verdict == "Failed" else "2m"}}
    result = runs.play(SteadyLoad(Plan(0, 0, 0, 0.1), limits(objects=[maps])))
    assert result["verdict"] == verdict
    assert reason in " ".join(result["reasons"])


def test_an_interrupted_search_is_undecided_and_keeps_its_steps(
    runs: Runs, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def interrupt(*_: object) -> None:
        raise asyncio.CancelledError

    monkeypatch.setattr(LimitSearch, "_change_load", interrupt)
    maps = {"name": "maps", "template": "{apiVersion: v1, kind: ConfigMap}", "churnPerSecond": 0}
    result = runs.play(LimitSearch(Plan(0, 0, 0, 0.5), limits(objects=[maps]), "maps.count"))
    assert (result["verdict"], len(result["steps"])) == ("Undecided", 1)
    assert result["reasons"][0] == "the run was stopped before its end"


def test_the_example_jobs_create_churn_patch_read_and_delete(runs: Runs) -> None:
    overrides = ["jobs.0.jobIterations=2", "global.measurements.0.thresholds.0.threshold=2m"]
    jobs = Jobs(config.read(EXAMPLES / "jobs.yaml", overrides), limits())
    result = runs.play(jobs)
    assert (result["verdict"], result["reasons"]) == ("Passed", [])
    verbs = [call.verb for call in jobs.calls]
    assert [verbs.count(verb) for verb in ("create", "patch", "get", "delete")] == [3, 2, 2, 3]
    assert "deploy: P99 pod Ready latency" in {row["name"] for row in result["objectives"]}


@pytest.mark.more
def test_churn_replaces_namespaces_and_gc_deletes_them(runs: Runs, kube: Cluster) -> None:
    result = runs.jobs({
        "jobIterations": 4, "iterationsPerNamespace": 2, "namespacedIterations": True, "gc": True,
        "churnConfig": {"cycles": 1, "percent": 50}, "objects": [{"objectTemplate": "map.yaml"}],
    })  # fmt: skip
    assert (result["verdict"], result["reasons"]) == ("Passed", [])
    assert kube.list("namespaces", "", RUN_LABEL) == []


def test_existing_namespaces_and_objects_are_left_alone(runs: Runs, kube: Cluster) -> None:
    metadata = {"name": runs.namespace, "labels": {"kube-burner.io/job": "job0"}}
    kinds = ("Namespace", "ConfigMap")
    for kind in kinds:
        kube.apply({"apiVersion": "v1", "kind": kind, "metadata": {**metadata}})
    selected = [{"kind": kind, "labelSelector": metadata["labels"]} for kind in kinds]
    result = runs.jobs(
        {"jobType": "delete", "objects": selected}, {"objects": [{"objectTemplate": "map.yaml"}]}
    )
    runs.clean()
    assert result["verdict"] == "Undecided"
    assert sum("did not create it" in reason for reason in result["reasons"]) == 2
    assert any("already exists" in reason for reason in result["reasons"])
    for kind in kinds:
        assert "deletionTimestamp" not in kube.get(kind, runs.namespace)["metadata"]


@pytest.mark.more
def test_a_run_whose_objects_stay_is_reported_and_cleaned_up_later(
    runs: Runs, kube: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "map.yaml").write_text(MAP.replace("{name", "{finalizers: [a.example/b], name"))
    runs.jobs({"objects": [{"objectTemplate": "map.yaml"}]})
    with monkeypatch.context() as patch:
        patch.setattr(cleanup, "PATIENCE_S", 0.5)
        with pytest.raises(AssertionError, match=f"Namespace {runs.namespace} .* not gone yet"):
            runs.clean()
    kube.patch("configmap", "m-0-1", {"metadata": {"finalizers": None}}, runs.namespace)


def test_a_selector_or_threshold_that_matches_nothing_is_undecided(runs: Runs) -> None:
    objects = [{"kind": "Secret", "labelSelector": {"typo": "x"}}]
    result = runs.jobs({"jobType": "read", "objects": objects}, measurements=LATENCY)
    assert (result["verdict"], result["reasons"]) == ("Undecided", [
        "job job0: the selector typo=x matched no Secret",
        "objective job0: p99 get latency was not measured",
        "objective all jobs: P99 pod Ready latency was not measured",
    ])  # fmt: skip


@pytest.mark.more
@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"maxWaitTimeout": "1s"}, "p-1 (1 in all) is not ready after 1 s"),
        ({"waitWhenFinished": False, "measurements": LATENCY}, "P99 pod Ready latency"),
    ],
)
def test_a_job_whose_pods_never_start_fails(runs: Runs, fields: Row, reason: str) -> None:
    result = runs.jobs({**fields, "objects": [{"objectTemplate": "pod.yaml"}]})
    assert result["verdict"] == "Failed"
    assert reason in result["reasons"][0]


@pytest.mark.usefixtures("slow_operator")
def test_updates_and_finalizers_that_the_operator_ignores_fail(runs: Runs, kube: Cluster) -> None:
    held = json.dumps(rate_limited.FOO | {"metadata": {"finalizers": ["a.example/b"]}})
    updated = {"update": "spec: {replicas: {{.Update}} }", "updatesPerSecond": 5}
    objects = [
        rate_limited.FOOS | updated | {"churnPerSecond": 0, "p99": {"ready": "1s"}},
        rate_limited.FOOS | {"name": "held", "template": held, "p99": {"finalize": "1ms"}},
    ]
    reasons = " ".join(runs.play(SteadyLoad(Plan(0, 0, 0, 2), limits(objects=objects)))["reasons"])
    for foo in kube.list("foos", "stress"):
        kube.patch("foo", foo["metadata"]["name"], {"metadata": {"finalizers": None}}, "stress")
    assert "foos: p99 reconcile latency" in reasons
    assert "objects are terminating" in reasons


@pytest.mark.usefixtures("slow_operator")
def test_updates_that_change_nothing_are_not_blamed_on_the_operator(runs: Runs) -> None:
    update = 'spec: {"absent-{{.Replica}}-{{.Update}}": null}'
    foos = {"count": 1, "churnPerSecond": 0, "update": update, "updatesPerSecond": 5}
    result = runs.play(SteadyLoad(Plan(0, 0, 0, 1), limits(objects=[rate_limited.FOOS | foos])))
    assert result["verdict"] == "Undecided"
    assert "changed neither the generation nor the readiness" in " ".join(result["reasons"])


def test_a_misspelt_field_of_an_update_is_named(runs: Runs) -> None:
    maps = {"name": "maps", "template": "{apiVersion: v1, kind: ConfigMap}", "churnPerSecond": 0}
    maps |= {"count": 1, "update": "dta: {a: v{{.Update}} }", "updatesPerSecond": 5}
    result = runs.play(SteadyLoad(Plan(0, 0, 0, 1), limits(objects=[maps])))
    assert 'unknown field "dta"' in " ".join(result["reasons"])


def test_an_object_that_exists_already_does_not_fail_the_cluster(runs: Runs) -> None:
    template = "{apiVersion: v1, kind: Namespace, metadata: {name: default}}"
    taken = {"name": "taken", "template": template, "count": 1, "churnPerSecond": 0}
    result = runs.play(SteadyLoad(Plan(0, 0, 0, 1), limits(objects=[taken])))
    assert result["verdict"] == "Undecided"
    assert "Namespace default already exists" in result["reasons"][0]


def test_a_named_context_is_loaded_and_only_own_objects_change(
    kube: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RAYKUBE_HOME", str(tmp_path / "home"))
    metadata = {"name": "theirs", "labels": {"kube-burner.io/job": "create"}}
    [theirs] = kube.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    patch = {"kind": "ConfigMap", "labelSelector": metadata["labels"], "objectTemplate": "patch"}
    patch["patchType"] = "application/merge-patch+json"
    jobs = [
        {"name": "create", "namespace": "mine", "objects": [{"objectTemplate": "map"}]},
        {"name": "patch", "jobType": "patch", "objects": [patch]},
    ]
    files = {"map": MAP, "patch": "data: {a: b}", "jobs": yaml.safe_dump({"jobs": jobs})}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    context = yaml.safe_load(Path(kube.kubeconfig).read_text())["current-context"]
    command = [sys.executable, "-m", "raykube", "stress", f"--config={tmp_path}/jobs"]
    command += f"--kubeconfig={kube.kubeconfig}", f"--context={context}"
    done = subprocess.run(command, capture_output=True, text=True)
    assert "not measured on this cluster" in done.stderr
    assert "theirs (1 in all) matches the selector but was not patched" in done.stdout
    assert kube.get("configmap", "theirs") == theirs
    assert kube.list("namespaces", "", RUN_LABEL) == []
