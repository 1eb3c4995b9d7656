"""An experiment on a user's application passes only with evidence, and leaves nothing behind."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import json
import os
import random
import re
import select
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest
import yaml
from cluster_commands import RAYKUBE, ROOT, Cluster
from patience import eventually, seconds, timeout
from random_cases import first_seed

from actors import process_files
from cluster.client import Client
from cluster.lab.chaos import execution, runner
from cluster.lab.chaos.faults import actions, actor_actions, evidence, pod_actions
from cluster.lab.chaos.faults.components import RunningComponents
from cluster.lab.chaos.spec import experiment
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.lab.results import effects

SHOP = "verdicts"
SERVER = """
import http.server, os, signal, socket, threading, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200); self.end_headers(); self.wfile.write(b"Welcome")
    def log_message(self, *_): pass
def work():
    while True:
        time.sleep(0.2)
        try: open("/data/file", "w").write("x"); socket.getaddrinfo("web", 80)
        except OSError: pass
threading.Thread(target=work, daemon=True).start()
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()
"""
POD = {
    "terminationGracePeriodSeconds": 1,
    "volumes": [{"name": "data", "emptyDir": {}}],
    "containers": [{
        "name": "server", "image": "raykube.dev/host-files",
        "command": ["python3", "-S", "-c", SERVER],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 30},
    }],
}  # fmt: skip


def pods(name: str) -> dict[str, Any]:
    return {"pods": {"namespace": SHOP, "selector": f"app={name}"}}


def check(name: str, **more: Any) -> dict[str, Any]:
    http = {"url": f"http://{name}.{SHOP}.svc/", "contains": "Welcome"}
    return {"name": name, "http": http, "every": "200ms", "timeout": f"{seconds(5):g}s", **more}


def document(*faults: dict[str, Any], **spec: Any) -> dict[str, Any]:
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "Experiment"}
    usual = {"duration": "1s", "load": {"clients": 0}}
    spec["objectives"] = {"stableFor": "1s"} | spec.get("objectives", {})
    timed = [{"after": "0s", **fault} for fault in faults]
    return {**head, "metadata": {"name": "mine"}, "spec": {**usual, "faults": timed, **spec}}


def manifests(*names: str) -> str:
    """Return a pod without a controller, and its Service, for each name."""
    objects: list[dict[str, Any]] = []
    for name in names:
        metadata = {"name": name, "labels": {"app": name}}
        service = {"selector": {"app": name}, "ports": [{"port": 80, "targetPort": 8080}]}
        objects.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": POD})
        objects.append(
            {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": service}
        )
    return yaml.safe_dump_all(objects)


def start_pods(cluster: Cluster, *names: str) -> None:
    cluster.kubectl("apply", "-n", SHOP, "-f", "-", stdin=manifests(*names))
    cluster.kubectl("wait", "-n", SHOP, "--for=condition=Ready", "pod", *names, timeout())


@pytest.fixture(scope="module")
def shop(cluster: Cluster) -> Iterator[Cluster]:
    cluster.kubectl("create", "namespace", SHOP)
    eventually(lambda: cluster.out("get", "serviceaccounts", "-n", SHOP, "-o", "name"))
    start_pods(cluster, "web", "doomed")
    yield cluster
    cluster.kubectl("delete", "namespace", SHOP, timeout())


def perform(cluster: Cluster, *documents: dict[str, Any]) -> list[dict[str, Any]]:
    """Run experiments at the same time, in this process, which must be in the pods' network."""

    async def main() -> list[dict[str, Any]]:
        requests = (execution.Request(experiment.read(each), 1, b"", "") for each in documents)
        folder = str(cluster.folder)
        return await asyncio.gather(*(execution.perform(folder, r, print) for r in requests))

    return asyncio.run(main())


def written(tmp_path: Path, content: dict[str, Any]) -> str:
    (file := tmp_path / "mine.yaml").write_text(yaml.safe_dump(content))
    return str(file)


def test_an_application_that_never_returns_fails_and_the_users_namespace_is_untouched(
    shop: Cluster, tmp_path: Path
) -> None:
    shop.kubectl("create", "namespace", "chaos")
    shop.kubectl("create", "configmap", "object-0", "-n", "chaos", "--from-literal=mine=yes")
    delete = {"action": "DeletePod", "target": pods("doomed"), "gracePeriodSeconds": 0}
    spec = {"duration": "5s", "load": {"clients": 2}, "objectives": {"recovery": "3s"}}
    tolerant = check("doomed", longestOutage="1h", timeout="1s")
    file, junit = written(tmp_path, document(delete, checks=[tolerant], **spec)), tmp_path / "j.xml"
    assert "1 of: doomed" in shop.raykube("chaos", "run", file, "--dry-run").stdout
    done = shop.raykube("chaos", "run", file, "-o", "json", f"--junit={junit}", check=False)
    kept = shop.get("configmap", "object-0", "-n", "chaos")["data"]
    shop.kubectl("delete", "namespace", "chaos", timeout())
    result = json.loads(done.stdout)
    assert (done.returncode, result["verdict"], kept) == (1, "Failed", {"mine": "yes"})
    assert result["reasons"][0].startswith("check doomed does not hold at the end")
    assert result["faults"][0]["evidence"] == {"pods deleted": 1}
    failed = [c.get("name") for c in ElementTree.parse(junit).findall(".//testcase[failure]")]
    assert failed == ["verdict", "check doomed"]
    assert "chaos" not in shop.out("get", "namespaces")


@pytest.mark.needs("pod-networks")
def test_a_frozen_pod_that_a_probe_selected_fails_although_no_request_times_out(
    shop: Cluster,
) -> None:
    where = {"exec": ["sh", "-c", "echo FATAL: hello >/proc/1/fd/1; hostname"], "contains": "web"}
    where["timeout"] = f"{seconds():g}s"
    pause = {"action": "Pause", "target": {"pods": {"namespace": SHOP, "where": where}}}
    last = {"name": "last", "atEnd": True, "command": ["test", "-n", f"$(web.{SHOP}.svc)"]}
    checks = [check("web", longestOutage="1s", timeout="10m"), last]
    [result] = perform(shop, document(pause | {"for": f"{seconds(3):g}s"}, checks=checks))
    assert (result["verdict"], result["faults"][0]["targets"]) == ("Failed", ["web"])
    assert "a probe hung" in result["reasons"][0]
    assert (result["checks"][1]["answers"], result["checks"][1]["broken"]) == (1, False)
    assert ("web", "FATAL: hello") in [(line["source"], line["text"]) for line in result["logs"]]


@pytest.mark.needs("pod-networks")
def test_a_fault_that_hits_only_the_kubelets_probes_has_no_evidence(shop: Cluster) -> None:
    pod = next(yaml.safe_load_all(manifests("probed")))
    probe = {"httpGet": {"port": 8080}, "periodSeconds": 1, "failureThreshold": 30}
    pod["spec"]["containers"][0]["readinessProbe"] = probe
    shop.kubectl("apply", "-n", SHOP, "-f", "-", stdin=json.dumps(pod))
    shop.kubectl("wait", "-n", SHOP, "--for=condition=Ready", "pod/probed", timeout())
    slow = IN_PODS["slow"] | {"ports": [8080]}
    faults = (each | {"target": pods("probed"), "for": "3s"} for each in (IN_PODS["http"], slow))
    [result] = perform(shop, document(*faults))
    events = shop.out("get", "events", "-n", SHOP, "--field-selector=involvedObject.name=probed")
    shop.kubectl("delete", "pod/probed", "-n", SHOP)
    assert "statuscode: 503" in events
    assert (result["verdict"], [each["evidence"] for each in result["faults"]]) == (
        "Undecided",
        [{}, {}],
    )


def test_an_exploration_never_takes_over_an_existing_namespace(
    shop: Cluster, tmp_path: Path
) -> None:
    """Invariant: An exploration deletes only what it created.

    Implemented in `chaos.explore.application`.
    """
    (app := tmp_path / "app.yaml").write_text(manifests("web"))
    file = written(tmp_path, document(checks=[check("web")]))
    done = shop.raykube("chaos", "explore", file, "-f", str(app), "-n", SHOP, check=False)
    assert f"Namespace {SHOP} exists already" in done.stderr
    assert "deletionTimestamp" not in shop.get("pod", "web", "-n", SHOP)["metadata"]


@pytest.mark.more
def test_an_exploration_saves_only_the_fault_that_matters(shop: Cluster, tmp_path: Path) -> None:
    (app := tmp_path / "app.yaml").write_text(manifests("web"))
    target = {"target": {"pods": {"namespace": "explored"}}}
    probe = check("web", http={"url": "http://web.explored.svc/"}, timeout="3s")
    faults = IN_PODS["cut"] | target | {"for": "8s"}, IN_PODS["slow"] | target
    file = written(tmp_path, document(*faults, checks=[probe], duration="4s"))
    options = ("-f", str(app), "-n", "explored", "--seed=1", "--repeat=1", "-o", "json")
    done = shop.raykube("chaos", "explore", file, *options, check=False)
    assert (done.returncode, json.loads(done.stdout)["reproduced"]) == (1, 1)
    saved = experiment.read(yaml.safe_load((tmp_path / "mine-1.yaml").read_text()))
    assert [fault.action for fault in saved.faults] == ["Partition"]
    assert "explored" not in shop.out("get", "namespaces")


NODE = {"name": "node-2"}
EVERY_ACTION = [
    *({"action": name, "target": NODE}
      for name in ("Kill", "Restart", "PowerOff", "Pause", "Partition", "CPU", "Memory", "Drain",
                   "FileDescriptors", "KillRaylet")),
    {"action": "Network", "target": NODE, "network": {"delay": "1ms"}},
    {"action": "Clock", "target": NODE, "clock": {"ahead": "1s"}},
    {"action": "Disk", "target": {"kind": "store"}, "disk": {"torn": True}},
    {"action": "API", "target": {"kind": "api-server"}, "api": {"effect": "Error"}},
    {"action": "DNS", "target": {"kind": "node"}, "dns": {"effect": "SERVFAIL"}},
    {"action": "PIDs", "target": NODE},
    {"action": "KillRayHead"},
    {"action": "SwitchOffHost", "target": NODE},
    {"action": "UnplugHost", "target": NODE},
    {"action": "DeletePod", "target": pods("web")},
    {"action": "Corrupt", "target": pods("web"), "corrupt": {"volumePath": "/data"}},
    {"action": "PowerOff", "target": pods("web")},
    {"action": "EvictPod", "target": pods("web")},
]  # fmt: skip
IN_PODS = {
    "kill": {"action": "KillContainer"},
    "fail": {"action": "FailPod"},
    "pause": {"action": "Pause"},
    "cpu": {"action": "CPU", "processes": 1, "loadPercent": 20},
    "memory": {"action": "Memory", "memory": "16Mi"},
    "clock": {"action": "Clock", "clock": {"ahead": "1h"}},
    "io": {"action": "IO", "io": {"volumePath": "/data", "errno": 5}},
    "dns": {"action": "DNS", "dns": {"effect": "NXDOMAIN"}},
    "http": {
        "action": "HTTP",
        "http": {"port": 8080, "replace": {"code": 503}, "phase": "Response"},
    },
    "cut": {"action": "Partition", "ports": [8080]},
    "slow": {"action": "Network", "network": {"delay": "5ms"}},
}


@pytest.mark.needs("pod-networks")
def test_no_action_passes_if_its_injection_silently_does_nothing(
    shop: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invariant: A fault without an observed effect never gives Passed.

    Implemented in `evidence.Occurrence`.
    """
    inject = RunningComponents.inject

    async def nothing(*_: Any, **__: Any) -> None:
        pass

    async def only_evidence(self: Any, name: str, injection: Any) -> Any:
        return await inject(self, name, injection) if injection.fault == "evidence" else {}

    async def only_list(_cluster: str, operation: str, *_: Any, **__: Any) -> Any:
        actor = dict.fromkeys(actor_actions.Actor.__annotations__, "cart")
        return {"list": [actor], "pause": {"cart": []}}.get(operation, {})

    monkeypatch.setattr(actor_actions, "_request", only_list)
    monkeypatch.setattr(RunningComponents, "inject", only_evidence)
    for owner, name in (
        (RunningComponents, "kill"), (RunningComponents, "restart"), (Client, "delete"),
        (Client, "patch"), (pod_actions, "evict"),
        ("cluster.lab.chaos.faults.draining._evict", None),
    ):  # fmt: skip
        monkeypatch.setattr(*filter(None, (owner, name)), nothing)
    monkeypatch.setattr(
        "cluster.lab.chaos.faults.component_actions.is_this_host", lambda _pin: False
    )
    monkeypatch.setattr(evidence, "SLOW_S", 1.0)
    monkeypatch.setattr(evidence, "LATE_S", 1.0)
    faults = [*EVERY_ACTION, *({**fault, "target": pods("web")} for fault in IN_PODS.values())]
    (tmp_path / "steps.py").write_text("def idle(): pass")
    faults.append({"action": "Python", "python": f"{tmp_path}/steps.py:idle"})
    actors = {"target": {"actors": {"namespace": "shop", "name": "cart"}}}
    faults += ({"action": "Kill", **actors}, {"action": "Pause", **actors})
    faults.append({"action": "Preempt", "notice": "0s", **actors})
    assert {fault["action"] for fault in faults} == {*ACTIONS}
    [result] = perform(shop, document(*({**fault, "for": "1s"} for fault in faults)))
    assert result["verdict"] == "Undecided", result["reasons"]
    assert len(result["faults"]) == len(faults)
    for fault in result["faults"]:
        assert (bool(fault["targets"]), fault["problem"], fault["evidence"]) == (True, "", {}), (
            fault
        )
        assert "had no observed effect" in effects.doubt(fault)


@pytest.mark.more
@pytest.mark.needs("pod-networks", "fuse")
def test_every_fault_for_pods_has_evidence_and_the_pods_recover(shop: Cluster) -> None:
    start_pods(shop, *IN_PODS)
    faults = [{**f, "target": pods(name), "for": f"{seconds(3):g}s"} for name, f in IN_PODS.items()]
    checks = [check(name, longestOutage="10m", timeout="2s") for name in IN_PODS]
    [result] = perform(shop, document(*faults, checks=checks))
    shop.kubectl("delete", "pods,services", "-n", SHOP, *IN_PODS)
    assert result["verdict"] == "Passed", result["reasons"]
    disturbed = {each["name"] for each in result["checks"] if each["failures"]}
    assert disturbed >= {"kill", "fail", "pause", "http", "cut"}


@pytest.mark.more
@pytest.mark.parametrize("action", ["Restart", "Pause", "CPU", "Memory", "FileDescriptors", "PIDs"])
@pytest.mark.needs("pod-networks")
def test_a_fault_of_a_node_has_evidence(shop: Cluster, action: str) -> None:
    [result] = perform(shop, document({"action": action, "target": NODE, "for": "3s"}))
    assert [fault["tookEffect"] for fault in result["faults"]] == [True], result["reasons"]


def typo(text: str, randomness: random.Random) -> str:
    at = randomness.randrange(len(text))
    return text[:at] + randomness.choice("qxz") + text[at:]


@pytest.mark.needs("pod-networks")
def test_no_experiment_with_a_mistake_passes(
    shop: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    seed = first_seed()
    print(f"RAYKUBE_SEED={seed}")
    randomness = random.Random(seed)
    node = shop.get("pod", "web", "-n", SHOP)["spec"]["nodeName"]
    selector = {"names": ["web"], "nodes": [node], "nodeSelector": f"kubernetes.io/hostname={node}"}
    slow = {"action": "Network", "network": {"delay": "1ms"}, "ports": [8080], "for": "4s"}
    slow["target"] = {"pods": pods("web")["pods"] | selector}
    clock = {"action": "Clock", "clock": {"ahead": "1ms"}, "for": "4s"}
    valid = document(slow, clock | {"target": {"name": "scheduler-0"}}, checks=[check("web")])

    def mutant() -> dict[str, Any]:
        spec = (found := copy.deepcopy(valid))["spec"]
        first, second = spec["faults"]
        chosen, http = first["target"]["pods"], spec["checks"][0]["http"]
        owner, key = randomness.choice([
            *((chosen, key) for key in ("namespace", "selector", "nodeSelector")),
            (chosen["names"], 0), (chosen["nodes"], 0), (second["target"], "name"),
            (first, "action"), (first, "for"), (second, "after"), (http, "contains"),
        ])  # fmt: skip
        owner, key, value = randomness.choice([
            *[(owner, key, typo(owner[key], randomness))] * 8,
            (first["target"], "zone", "nowhere"), (first, "ports", [8081]),
            (first, "to", pods("nothing")), (second, "after", "2s"), (second, "for", "0s"),
            (http, "status", 404), (http, "url", f"http://web.{SHOP}.svc:81/"),
            (spec, "objectives", {"longestPodStart": "1m"}),
        ])  # fmt: skip
        owner[key] = value
        return found

    accepted = []
    for each in (mutant() for _ in range(20)):
        try:
            experiment.read(each)
            accepted.append(each)
        except ValueError as error:
            print(f"rejected: {error}")
    monkeypatch.setattr(actions, "TARGET_TRIES", 1)
    monkeypatch.setattr(runner, "VERIFY_S", 0.5)
    monkeypatch.setattr(evidence, "LATE_S", 1.0)
    for each in accepted:
        each["spec"]["checks"][0]["timeout"] = "2s"
    for each, result in zip(accepted, perform(shop, *accepted), strict=True):
        assert result["verdict"] != "Passed", each["spec"]
    monkeypatch.undo()
    assert [result["reasons"] for result in perform(shop, valid)] == [[]]


@pytest.mark.parametrize(
    "number",
    [signal.SIGKILL, *(pytest.param(n, marks=pytest.mark.more) for n in (signal.SIGINT, 0))],
    ids=["killed", "interrupted", "stopped"],
)
@pytest.mark.needs("user-namespaces")
def test_a_run_that_ends_early_leaves_no_fault_and_no_object(
    shop: Cluster, tmp_path: Path, number: int
) -> None:
    """Invariant: A run removes its own faults and objects, also after its process was killed, and
    no others.

    Implemented in `chaos.cleanup`.
    """
    before = shop.components()
    standby = next(n for n in ("scheduler-0", "scheduler-1") if n != shop.leader("scheduler"))
    managers = {"kind": "controller-manager", "leader": False}
    lasting = [
        {"action": "Kill", "target": managers}, {"action": "Partition", "target": pods("web")},
        {"action": "Pause", "target": {"name": standby}, "after": "1s"},
    ]  # fmt: skip
    content = document(*({**f, "for": "1h"} for f in lasting), duration="1h", load={"clients": 1})
    environment = {**os.environ, "RAYKUBE_HOME": shop.home, "RAYKUBE_NAME": shop.name}
    command = [*RAYKUBE, "chaos", "run", written(tmp_path, content)]
    with subprocess.Popen(command, env=environment) as running:
        try:
            eventually(
                lambda: process_files.stat(before[standby]["pid"]).state == "T", "it is paused"
            )
            assert "chaos" in shop.out("get", "namespaces")
            running.send_signal(number)
            if number == signal.SIGKILL:
                running.wait(seconds())
                shown = f"Active fault: Partition {SHOP}/web"
                eventually(lambda: shown in shop.raykube("status", check=False).stderr)
            if number != signal.SIGINT:
                assert "mine: Undecided" in shop.raykube("chaos", "stop").stdout
            assert running.wait(seconds(120)) != 0
        finally:
            running.kill()
    assert "chaos" not in shop.out("get", "namespaces")
    last = json.loads(shop.raykube("chaos", "report", "-o", "json").stdout)[-1]
    assert (last["verdict"], last["warnings"]) == ("Undecided", [])
    eventually(lambda: all(entry["ready"] for entry in shop.components().values()))
    file = written(tmp_path, document(checks=[check("web")]))
    baseline = json.loads(shop.raykube("chaos", "run", file, "-o", "json", check=False).stdout)
    assert (baseline["verdict"], baseline["baseline"]) == ("Passed", True), baseline["reasons"]


@pytest.mark.more
@pytest.mark.needs("user-namespaces")
def test_the_tutorial_finds_two_weaknesses_and_passes_once_they_are_fixed(shop: Cluster) -> None:
    example, page = ROOT / "examples/shop", ROOT / "docs/tutorials/first-experiment.md"

    def outages(*options: str) -> tuple[str, list[int]]:
        """Return the verdict, and for each run the number of outages that exceed the limit."""
        file = str(example / "experiment.yaml")
        shown = json.loads(shop.raykube("chaos", "run", file, *options, check=False).stdout)
        runs = [run["checks"][0]["outages"] for run in shown.get("runs", [shown])]
        return shown["verdict"], [sum(each["forSeconds"] > 1 for each in run) for run in runs]

    shop.kubectl("apply", "-f", str(example / "shop.yaml"))
    try:
        shop.kubectl("rollout", "status", "deployment", "--namespace", "shop", timeout())
        assert outages("-o", "json", "--baseline") == ("Passed", [0])
        verdict, [found] = outages("-o", "json")
        assert (verdict, found > 0) == ("Failed", True)
        for command in re.findall(r"^kubectl (.*deployment/web.*)", page.read_text(), re.MULTILINE):
            shop.kubectl(*command.split())
        assert outages("-o", "json", "--repeat", "2") == ("Passed", [0, 0])
    finally:
        shop.kubectl("delete", "namespace", "shop", "--wait=false")


@pytest.mark.needs("pod-networks")
@pytest.mark.parametrize("of_nodes", [False, pytest.param(True, marks=pytest.mark.more)])
def test_the_peers_of_pods_without_power_notice_nothing_until_they_send(
    shop: Cluster, of_nodes: bool
) -> None:
    start_pods(shop, *(names := ["dark-0", "dark-1"]))
    victims = shop.get("pods", "-n", SHOP, *names)["items"]
    target = {"kind": "node"} if of_nodes else {"pods": {"namespace": SHOP, "names": names}}
    cut = {"action": "PowerOff", "powerOff": {"unsynced": "Keep"}, "for": "0s"}
    checks = [check(name, longestOutage="10m", timeout="2s") for name in names]
    with contextlib.ExitStack() as stack:
        stack.callback(shop.kubectl, "delete", "pods,services", "-n", SHOP, *names)
        addresses = [(pod["status"]["podIP"], 8080) for pod in victims]
        peers = [stack.enter_context(socket.create_connection(a, seconds())) for a in addresses]
        [result] = perform(
            shop, document(cut | {"target": target | {"percent": 100}}, checks=checks)
        )
        assert result["verdict"] == "Passed", result["reasons"]
        assert select.select(peers, [], [], 0)[0] == []
        for peer in peers:
            peer.send(b"GET")
            with pytest.raises(ConnectionResetError):
                peer.recv(1)


@pytest.mark.more
@pytest.mark.needs("pod-networks")
@pytest.mark.parametrize("name", ["cut", "http"])
def test_a_fault_in_the_traffic_of_a_pod_outlasts_its_power_cut(shop: Cluster, name: str) -> None:
    cut = {"action": "PowerOff", "powerOff": {"unsynced": "Keep"}, "after": "2s", "for": "0s"}
    faults = (each | {"target": pods("web")} for each in (IN_PODS[name] | {"for": "20s"}, cut))
    checks = [check("web", longestOutage="10m", timeout="1s")]
    [result] = perform(shop, document(*faults, checks=checks, duration="3s"))
    assert result["checks"][0]["outages"][-1]["untilSeconds"] > 19


def test_a_dry_run_names_missing_files(shop: Cluster, tmp_path: Path) -> None:
    checks = [{"name": "a", "python": "checks.py:f"}, {"name": "b", "command": ["sh", "probe.sh"]}]
    file = written(tmp_path, document(checks=checks))
    done = shop.raykube("chaos", "run", file, "--dry-run", check=False)
    assert done.returncode == 1
    assert re.search(r"checks.py does not exist.*probe.sh does not exist", done.stderr)
