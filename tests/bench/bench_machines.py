"""How soon a cluster on a Ray cluster is whole again after a component, a link, a machine or Ray's
head was lost.

usage: scripts/bench machines [--machines 3] [--repetitions 5] [--only kills,cut,machine,head]

The machines are namespaces of this one (root is needed), with Ray's own settings. The exit code is
1 if an acknowledged write was lost, or the cluster did not recover.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from figures import tell

from campaigns.smoke import NAMESPACE
from cluster.lab.chaos.faults import targets
from cluster.lab.harness import hosts
from cluster.lab.results.percentiles import percentile

LONGEST_S = 900.0
CUT_S = 10.0
KILLED = (
    "the store's leader",
    "the API server",
    "the active scheduler",
    "the active controller manager",
    "a node",
    "every store member",
)
"""Names from `campaigns.smoke.FAULTS`."""
APPLICATION = Path(__file__).parents[2] / "examples/guestbook/guestbook.yaml"
WRITING = Path(__file__).with_name("writing.py")
RAYKUBE = str(Path(sys.executable).with_name("raykube"))
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers: [{name: web, image: any, command: [sleep, "100000"]}]
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            preference:
              matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node-2]}]
"""


class Figures:
    """The results so far."""

    def __init__(self) -> None:
        self._seconds: dict[str, list[float]] = defaultdict(list)
        self.acknowledged = self.lost = 0
        self.failures: list[str] = []

    def took(self, name: str, seconds: float) -> None:
        self._seconds[name].append(seconds)
        print(f"{name} ({len(self._seconds[name])}): {seconds:.2f} s", file=sys.stderr)

    def count(self, fault: str, writes: dict[str, Any]) -> None:
        self.acknowledged += writes["acknowledged_writes"]
        self.lost += writes["lost"]
        print(f"{fault}: {json.dumps(writes)}", file=sys.stderr)

    def failed(self, what: str) -> None:
        self.failures.append(what)
        print(f"FAILED: {what}", file=sys.stderr)

    def tell(self) -> None:
        for name, values in self._seconds.items():
            p99 = round(percentile(sorted(values), 99), 2)
            tell(name, "s", statistics.median(values), None, p99=p99, repetitions=len(values))
        tell("acknowledged writes lost", "writes", self.lost, None, of=self.acknowledged)
        tell("failures", "faults", len(self.failures), None, which=self.failures)


class Person:
    """A user on the first host."""

    def __init__(self, machines: hosts.Hosts) -> None:
        self._machines = machines
        self.folder = f"{machines.disk}/home/default"
        own = {"RAYKUBE_HOME": f"{machines.disk}/home", "KUBECONFIG": f"{machines.disk}/config"}
        self.environment = machines.environment | own

    def start(self, *command: str) -> subprocess.Popen[str]:
        inside, pipe = [*self._machines.inside(1), *command], subprocess.PIPE
        return subprocess.Popen(
            inside, env=self.environment, stdin=pipe, stdout=pipe, stderr=pipe, text=True
        )

    def run(self, *command: str, given: str = "") -> str:
        """Run a command and return its output, or "" if it fails."""
        process = self.start(*command)
        printed, _ = process.communicate(given)
        return "" if process.returncode else printed or "done"

    def listed(self, kind: str) -> list[dict[str, Any]]:
        found = self.run("kubectl", "get", kind, "-o", "json", "--request-timeout=3s")
        return json.loads(found)["items"] if found else []

    def is_ready(self, node: str) -> bool:
        found = [each for each in self.listed("nodes") if each["metadata"]["name"] == node]
        conditions = found[0]["status"].get("conditions", ()) if found else ()
        return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)

    def places(self) -> set[str]:
        """Return the nodes of the running pods."""
        running = [pod for pod in self.listed("pods") if pod["status"]["phase"] == "Running"]
        return {pod["spec"]["nodeName"] for pod in running}

    def status(self) -> dict[str, Any]:
        told = self.run(RAYKUBE, "status", "-o", "json")
        return json.loads(told) if told else {}

    def is_whole(self) -> bool:
        told = self.status()
        return bool(told) and all(entry["ready"] for entry in told.values())

    def leader_machine(self) -> int:
        """Return the number of the host with the store's leader, or 0 if there is no leader."""
        entry = targets.leader(told, "store") if (told := self.status()) else None
        return int(told[entry]["host"].rpartition(".")[2]) if entry else 0


def until(check: Callable[[], bool]) -> float:
    """Wait until `check` is true, and return the elapsed seconds."""
    begun_s = time.monotonic()
    while not check():
        if time.monotonic() - begun_s > LONGEST_S:
            raise TimeoutError(f"nothing after {LONGEST_S:.0f} s")
        time.sleep(1)
    return time.monotonic() - begun_s


def kills(person: Person, _machines: hosts.Hosts, figures: Figures) -> None:
    """Kill each component once while clients write."""
    smoke = [sys.executable, "-m", "campaigns.smoke", person.folder, str(APPLICATION)]
    note_kills(*person.start(*smoke, *KILLED).communicate(), figures)


def note_kills(printed: str, errors: str, figures: Figures) -> None:
    """What `campaigns.smoke` has said, also if it failed."""
    lines = [*map(json.loads, printed.splitlines())]
    for line in lines:
        if "lost" in line:
            figures.count("kills", line)
        elif line.get("whole_again_s") is None:
            figures.failed(json.dumps(line))
        else:
            figures.took(f"{line['fault']} killed: all ready", line["whole_again_s"])
            figures.took(f"{line['fault']} killed: no write", line["writes_gap_s"])
    if not any("lost" in line for line in lines):
        figures.failed(f"whether writes were lost is not known: {errors[-1000:]}")


def cut(person: Person, machines: hosts.Hosts, figures: Figures) -> None:
    """Cut the link of the store leader's host, after moving the leader off the client's host."""
    while (number := person.leader_machine()) <= 1:
        person.run(RAYKUBE, "kill", "store-0", "--hold", "3s")
        until(lambda: person.leader_machine() > 1 and person.is_whole())
    with _writing(person, figures, "links of the store's leader cut"):
        machines.link(number, "down")
        time.sleep(CUT_S)
        machines.link(number, "up")
        until(person.is_whole)


def machine(person: Person, machines: hosts.Hosts, figures: Figures) -> None:
    """Power a host off and on again."""
    while "node-2" not in person.places():
        person.run("kubectl", "delete", "pod", "-l", "app=web", "--now")
        until(lambda: bool(person.places()))
    with _writing(person, figures, "machine lost"):
        machines.power_off(3)
        replaced_s = until(lambda: bool(person.places() - {"node-2"}))
        until(lambda: all(node["metadata"]["name"] != "node-2" for node in person.listed("nodes")))
    figures.took("machine lost: replacement pod running", replaced_s)
    machines.power_on(3)
    figures.took("machine joined: node Ready", until(lambda: person.is_ready("node-2")))


def head(person: Person, machines: hosts.Hosts, figures: Figures) -> None:
    """Kill the Ray head, and restart Ray on its host with the same data."""
    with _writing(person, figures, "head lost"):
        begun_s = time.monotonic()
        machines.kill_ray_head()
        time.sleep(10)
        machines.restart_ray(1)
        until(person.is_whole)
        figures.took("head lost: all ready", time.monotonic() - begun_s)


@contextlib.contextmanager
def _writing(person: Person, figures: Figures, fault: str) -> Iterator[None]:
    """Write during the block, and check afterwards that no acknowledged write was lost."""
    kubeconfig = f"{person.folder}/kubeconfig"
    with person.start(sys.executable, str(WRITING), kubeconfig, NAMESPACE) as writer:
        assert writer.stdout is not None
        writer.stdout.readline()
        yield
        printed, errors = writer.communicate()
    if writer.returncode:
        figures.failed(f"{fault}: whether writes were lost is not known: {errors[-1000:]}")
        return
    figures.count(fault, writes := json.loads(printed))
    figures.took(f"{fault}: no write", writes["writes_gap_s"])


PARTS = {"kills": kills, "cut": cut, "machine": machine, "head": head}


def main() -> int:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--repetitions", type=int, default=5)
    parser.add_argument("--machines", type=int, default=3)
    parser.add_argument("--only", default="kills,cut,machine,head")
    given = parser.parse_args()
    if os.geteuid() != 0:
        parser.error("root is needed to make network namespaces")
    figures = Figures()
    try:
        measure(given, figures)
    finally:
        figures.tell()
    return 1 if figures.lost or figures.failures else 0


def measure(given: argparse.Namespace, figures: Figures) -> None:
    """Run the measurements. Ctrl-C stops them and keeps the results so far."""
    with hosts.quick(given.machines, keep_head=True) as machines:
        person = Person(machines)
        options = ["--ray-address", "auto", "--nodes", "auto", "--api-servers", "3"]
        if not person.run(RAYKUBE, "up", *options, "--wait", "10m"):
            raise SystemExit("raykube up failed")
        person.run("kubectl", "apply", "-f", "-", given=WEB)
        person.run("kubectl", "create", "namespace", NAMESPACE)
        for part in given.only.split(","):
            for _ in range(given.repetitions):
                until(person.is_whole)
                PARTS[part](person, machines, figures)
        person.run(RAYKUBE, "down")


if __name__ == "__main__":
    sys.exit(main())
