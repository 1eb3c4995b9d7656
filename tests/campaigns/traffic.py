"""Requests from another host keep reaching a Service while its pods and nodes change.

Requests arrive at a steady rate, each on a new connection, half at a NodePort and half at a load
balancer address. Prints a JSON line for each event. Exits with 1 if a request failed where
Kubernetes guarantees that none does, if the pods' shares differ by more than 5%, or if a pod did
not see the client's address. Requires root: the other host is a network namespace.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import click

NAMESPACE, NAME, NODE_PORT = "traffic", "web", 30877
OWN, CLIENT = "198.18.77.1", "198.18.77.2"
SETTLE_S, STEADY_S = 2.0, 20.0
TIMEOUT = "--timeout=120s"
APPLICATION = Path(__file__).with_name("traffic.yaml")


class Traffic:
    """Runs the campaign on the cluster in `folder`."""

    def __init__(self, folder: str, per_s: int) -> None:
        self._kubectl = ["kubectl", f"--kubeconfig={folder}/kubeconfig", f"--namespace={NAMESPACE}"]
        self._per_s, self._machine = per_s, f"rk{os.getpid()}"
        self.passed = True

    def run(self) -> None:
        with self._other_machine(), self._application() as places:
            steady = self._during(places, "nothing", lambda: time.sleep(STEADY_S))
            shares = Counter[str]()
            for line, count in steady.items():
                shares[line.split()[0]] += count
            self._judge("balance within 5 %", max(shares.values()) <= 1.05 * min(shares.values()))
            self._judge("clients' addresses", {each.split()[1] for each in steady} == {CLIENT})
            self._during(places, "rolling update", self._roll_out)
            self._during(places, "drain", self._drain)
            self._during(places, "proxies start again", self._restart_nodes)
            self._during(places, "a pod is killed", self._kill_pod, promised=False)

    # ---- what happens

    def _roll_out(self) -> None:
        self._do("rollout", "restart", f"deployment/{NAME}")
        self._ready()

    def _drain(self) -> None:
        node = self._get("pods", "{.items[0].spec.nodeName}")
        options = ("--ignore-daemonsets", "--delete-emptydir-data", "--force", TIMEOUT)
        self._do("drain", node, *options)
        self._ready()
        self._do("uncordon", node)

    def _restart_nodes(self) -> None:
        for node in self._get("nodes", "{.items[*].metadata.name}").split():
            subprocess.run(["raykube", "kill", node], check=True, stdout=sys.stderr)
            time.sleep(SETTLE_S)

    def _kill_pod(self) -> None:
        pod = self._get("pods", "{.items[0].metadata.name}")
        self._do("delete", "pod", pod, "--grace-period=0", "--force")
        self._ready()

    # ---- load

    def _during(
        self,
        places: list[tuple[str, int]],
        what: str,
        happen: Callable[[], None],
        *,
        promised: bool = True,
    ) -> Counter[str]:
        """Run `happen` under load and count the response lines. With `promised`, none may fail."""
        loads = [self._load(host, port, self._per_s / len(places)) for host, port in places]
        time.sleep(SETTLE_S)
        happen()
        time.sleep(SETTLE_S)
        results = [json.loads(load.communicate("")[0]) for load in loads]
        failed = sum(each["failed"] for each in results)
        answered = sum(each["answered"] for each in results)
        errors = sum((Counter(each["errors"]) for each in results), Counter())
        tell(
            during=what, answered=answered, failed=failed, **({"errors": errors} if failed else {})
        )
        self.passed &= not (failed and promised)
        return sum((Counter(each["lines"]) for each in results), Counter())

    def _load(self, host: str, port: int, per_s: float) -> subprocess.Popen[str]:
        there = ["ip", "netns", "exec", self._machine]
        load = [sys.executable, "-m", "campaigns.request_load", host, str(port), str(per_s)]
        pipe = subprocess.PIPE
        return subprocess.Popen([*there, *load], stdin=pipe, stdout=pipe, text=True)

    def _judge(self, what: str, holds: bool) -> None:
        tell(checked=what, holds=holds)
        self.passed &= holds

    # ---- what is needed

    @contextlib.contextmanager
    def _other_machine(self) -> Iterator[None]:
        name = self._machine
        inside = ["-n", name]
        try:
            ip("netns", "add", name)
            ip("link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", name)
            ip("addr", "add", f"{OWN}/30", "dev", name)
            ip("link", "set", name, "up")
            ip(*inside, "addr", "add", f"{CLIENT}/30", "dev", "eth0")
            ip(*inside, "link", "set", "eth0", "up")
            ip(*inside, "route", "add", "default", "via", OWN)
            yield
        finally:
            ip("netns", "del", name)

    @contextlib.contextmanager
    def _application(self) -> Iterator[list[tuple[str, int]]]:
        """Deploy the application and yield its external addresses."""
        self._do("create", "namespace", NAMESPACE)
        try:
            self._do("apply", "-f", str(APPLICATION))
            self._ready()
            path = "{.status.loadBalancer.ingress[0].ip}"
            self._do("wait", f"--for=jsonpath={path}", f"service/{NAME}", TIMEOUT)
            yield [(OWN, NODE_PORT), (self._get(f"service/{NAME}", path), 80)]
        finally:
            self._do("delete", "namespace", NAMESPACE, "--wait=false")

    def _ready(self) -> None:
        self._do("rollout", "status", f"deployment/{NAME}", TIMEOUT)

    def _do(self, *words: str) -> None:
        subprocess.run([*self._kubectl, *words], check=True, stdout=sys.stderr)

    def _get(self, what: str, path: str) -> str:
        command = [*self._kubectl, "get", what, "-o", f"jsonpath={path}"]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True)


def tell(**line: Any) -> None:
    click.echo(json.dumps(line))


@click.command()
@click.argument("folder")
@click.option("--per-second", default=1000, show_default=True)
def main(folder: str, per_second: int) -> None:
    traffic = Traffic(folder, per_second)
    traffic.run()
    sys.exit(not traffic.passed)


if __name__ == "__main__":
    main()
