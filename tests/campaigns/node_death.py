"""Powers a node off in an experiment, and times NotReady, the eviction and the replacement.

Prints one JSON line. Deviations are from what was asked for: NotReady from the grace period after
the node's last sign of life, eviction from the toleration after the taint. Exits with 1 if one is
more than 5 s, or if the replacement is not Running 30 s after the eviction.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from pathlib import Path
from typing import Any

import click

from actors import control, discovery
from actors.control import messages
from actors.seams import system_seams
from campaigns.experiments import perform, print_line
from cluster.client.config import ClientConfig
from cluster.client.informer import Informer
from cluster.client.rest import Client
from cluster.lab.chaos.faults import targets
from cluster.lab.chaos.runner import Runner
from cluster.lab.results.claims import PASSED
from cluster.lab.results.records import Result
from cluster.machinery import meta
from cluster.machinery.image_names import HOST_NAME
from cluster.machinery.meta import Object

NAME = "node-death"
RESTART_S = 3.0
"""Time for the supervisor to notice that the managers have exited."""
WITHIN_S, REPLACED_S = 5.0, 30.0
DEFAULT_GRACE_S = 50.0
UNREACHABLE = "node.kubernetes.io/unreachable"


def application(toleration_s: int) -> Object:
    """One pod that leaves a dead node after `toleration_s`."""
    tolerations = [
        {
            "key": f"node.kubernetes.io/{key}", "operator": "Exists", "effect": "NoExecute",
            "tolerationSeconds": toleration_s,
        }
        for key in ("unreachable", "not-ready")
    ]  # fmt: skip
    spec = {
        "tolerations": tolerations, "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "c", "image": HOST_NAME, "command": ["sleep", "100000"]}],
    }  # fmt: skip
    labels = {"app": NAME}
    template = {"metadata": {"labels": labels}, "spec": spec}
    return {
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": NAME, "namespace": "default"},
        "spec": {"replicas": 1, "selector": {"matchLabels": labels}, "template": template},
    }  # fmt: skip


class Observed:
    """The times at which informers first saw each event, on this process's monotonic clock."""

    def __init__(self) -> None:
        self.node, self.pod = "", ""
        self.renewed_s: dict[str, float] = {}
        """The time of each node's last lease renewal."""
        self.marks: dict[str, float] = {}
        self.changed = asyncio.Event()

    def mark(self, name: str) -> None:
        self.marks.setdefault(name, time.monotonic())

    def on_lease(self, kind: str, old: Object | None, new: Object | None) -> None:
        if new is not None:
            self.renewed_s[new["metadata"]["name"]] = time.monotonic()

    def on_node(self, kind: str, old: Object | None, new: Object | None) -> None:
        if new is not None and meta.condition_is(new, "Ready"):
            self.renewed_s[new["metadata"]["name"]] = time.monotonic()
        if new is None or new["metadata"]["name"] != self.node:
            return
        if meta.condition_is(new, "Ready", "Unknown"):
            self.mark("not_ready")
            self.marks.setdefault("last_renewal", self.renewed_s[self.node])
        taints = (new.get("spec") or {}).get("taints") or ()
        if any(t["key"] == UNREACHABLE and t["effect"] == "NoExecute" for t in taints):
            self.mark("tainted")
        self.changed.set()

    def on_pod(self, kind: str, old: Object | None, new: Object | None) -> None:
        pod = new or old or {}
        running = (pod.get("status") or {}).get("phase") == "Running"
        if pod["metadata"]["name"] == self.pod:
            if pod["metadata"].get("deletionTimestamp") or new is None:
                self.mark("evicted")
        elif self.pod and running and pod["spec"].get("nodeName") != self.node:
            self.mark("replaced")
        elif not self.pod and running:
            self.pod, self.node = pod["metadata"]["name"], pod["spec"]["nodeName"]
        self.changed.set()

    async def until(self, name: str, timeout_s: float) -> None:
        """Raises TimeoutError."""
        async with asyncio.timeout(timeout_s):
            while name not in self.marks and not (name == "placed" and self.pod):
                self.changed.clear()
                await self.changed.wait()


async def run(folder: str, grace_s: float, toleration_s: int) -> bool:
    config = ClientConfig.from_kubeconfig(str(Path(folder) / "kubeconfig"))
    client = Client(config, system_seams(), "raykube-faults")
    seen = Observed()
    informers = [
        _informer(client, "nodes", "", "", seen.on_node),
        _informer(client, "leases.coordination.k8s.io", "kube-node-lease", "", seen.on_lease),
        _informer(client, "pods", "default", f"app={NAME}", seen.on_pod),
    ]
    try:
        await client.create("deployments.apps", application(toleration_s))
        await seen.until("placed", 60.0)
        result = await _power_off(folder, seen, grace_s + toleration_s + 2 * REPLACED_S)
    finally:
        for informer in informers:
            await informer.stop()
        await client.delete("deployments.apps", NAME, "default", propagation="Background")
        await client.close()
    if "replaced" not in seen.marks or result["verdict"] != PASSED:
        print_line({"node": seen.node, "seen": [*seen.marks], "reasons": result["reasons"]})
        return False
    return _tell(seen, grace_s, toleration_s)


async def _power_off(folder: str, seen: Observed, at_most_s: float) -> Result:
    """Keep the pod's node off until the pod is replaced."""

    async def stop_when_replaced(runner: Runner) -> None:
        with contextlib.suppress(TimeoutError):
            await seen.until("replaced", at_most_s)
        runner.request_stop()

    duration = f"{at_most_s:g}s"
    fault = {"action": "PowerOff", "target": {"name": seen.node}, "after": "0s", "for": duration}
    spec = {"duration": duration, "untilStopped": True, "load": {"clients": 0}, "faults": [fault]}
    return await perform(folder, NAME, spec, stop_when_replaced)


def _informer(client: Client, resource: str, namespace: str, labels: str, handler: Any) -> Informer:
    informer = Informer(client, resource, namespace, labels)
    informer.subscribe(handler)
    informer.start()
    return informer


def _tell(seen: Observed, grace_s: float, toleration_s: int) -> bool:
    marks = seen.marks
    late = {
        "not_ready": marks["not_ready"] - marks["last_renewal"] - grace_s,
        "evicted": marks["evicted"] - marks["tainted"] - toleration_s,
    }
    replaced_s = marks["replaced"] - marks["evicted"]
    line = {
        "node": seen.node, "grace_s": grace_s, "toleration_s": toleration_s,
        "not_ready_off_s": round(late["not_ready"], 2), "evicted_off_s": round(late["evicted"], 2),
        "replaced_after_eviction_s": round(replaced_s, 2),
    }  # fmt: skip
    print_line(line)
    return max(map(abs, late.values())) <= WITHIN_S and replaced_s <= REPLACED_S


def shorten(folder: str, grace_s: float) -> None:
    """Set the managers' node grace period, which restarts them."""
    for name, entry in discovery.read(folder).items():
        if entry["kind"] == "controller-manager":
            settings = {"node_grace_s": grace_s}
            control.call(folder, messages.Configure(name, settings))
    time.sleep(RESTART_S)
    while not targets.is_whole(discovery.read(folder)):
        time.sleep(0.1)


@click.command()
@click.argument("folder")
@click.option("--grace", default=0.0, help="set the managers' grace period, in seconds")
@click.option("--toleration", default=300, show_default=True, help="of the pod, in seconds")
def main(folder: str, grace: float, toleration: int) -> None:
    """Power off a node of the cluster in FOLDER, and time the recovery."""
    if grace:
        shorten(folder, grace)
    passed = asyncio.run(run(folder, grace or DEFAULT_GRACE_S, toleration))
    sys.exit(0 if passed else 1)


if __name__ == "__main__":
    main()
