"""Measures how much the processes of a one-node cluster grow under repeated changes.

usage: scripts/bench memory [--updates 5000] [--rounds 1000] [large] [churn]

`large` updates one 500 KB ConfigMap under a watch. Each round of `churn` rolls out a Deployment,
and creates and deletes a namespace, a Service, a NetworkPolicy and a CRD, next to a CronJob, a
crashing pod, exec probes and an Ingress. Sizes are anonymous RSS.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from figures import tell

import raykube
from cluster.storage import compactor

BACKGROUND = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: tick}
spec:
  schedule: "* * * * *"
  jobTemplate:
    spec: {template: {spec: {restartPolicy: Never, containers: [{CONTAINER, command: [date]}]}}}
---
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec: {containers: [{CONTAINER, command: ["false"]}]}
---
apiVersion: v1
kind: Pod
metadata: {name: probed}
spec:
  containers:
  - {CONTAINER, command: [sleep, 1d], readinessProbe: {exec: {command: [sh, -c, "sleep 9; true"]}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {terminationGracePeriodSeconds: 1, containers: [{CONTAINER, command: [sleep, 1d]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {ingressClassName: raykube, defaultBackend: {service: {name: web, port: {number: 80}}}}
""".replace("CONTAINER", "name: main, image: raykube.dev/host-files")
ROUND = """
{apiVersion: v1, kind: Namespace, metadata: {name: NAME}}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.NAME.test}
spec:
  group: NAME.test
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
"""


def process_ids() -> dict[str, int]:
    status = subprocess.check_output([sys.executable, "-m", "cluster.cli", "status", "-o", "json"])
    return {name: actor["pid"] for name, actor in json.loads(status).items()}


def sizes_mb(pids: dict[str, int]) -> dict[str, float]:
    statuses = {name: Path(f"/proc/{pid}/status").read_text() for name, pid in pids.items()}
    sizes_kib = {name: re.findall(r"RssAnon:\s*(\d+)", text)[0] for name, text in statuses.items()}
    return {name: int(size) * 1024 / 1e6 for name, size in sizes_kib.items()}


def update_large_object(kube: raykube.Cluster, updates: int) -> None:
    pids, data = process_ids(), {"data": os.urandom(250_000).hex()}
    kube.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": data})
    samples = [sizes_mb(pids)]
    watch = ["kubectl", "get", "--raw", "/api/v1/configmaps?watch=1&timeoutSeconds=86400"]
    with subprocess.Popen(watch, stdout=subprocess.DEVNULL) as watcher:
        try:
            for number in range(updates):
                kube.patch("configmap", "a", {"data": {"n": str(number)}})
                samples.append(sizes_mb(pids))
                time.sleep(0.2)  # The history between two compactions must fit the store's quota.
        finally:
            watcher.terminate()
    time.sleep(2 * compactor.INTERVAL_S + 90)  # The store releases its history last.
    for name, last in sizes_mb(pids).items():
        first, peak = samples[0][name], max(sample[name] for sample in samples)
        tell(f"peak growth of {name}", "MB", peak - first, None, later=round(last - first))


def churn(kube: raykube.Cluster, rounds: int) -> None:
    kube.apply(BACKGROUND)
    pids, samples = process_ids(), []
    for number in range(rounds):
        name = f"round-{number}"
        kube.patch(
            "deployment", "web", {"spec": {"template": {"metadata": {"labels": {"n": name}}}}}
        )
        kube.apply(ROUND.replace("NAME", name), name)
        kube.wait_ready("deployment", "web", timeout_s=600)
        kube.delete("customresourcedefinition", f"widgets.{name}.test")
        kube.delete("namespace", name)
        kube.wait_gone("namespace", f"round-{number - 5}", timeout_s=600)
        samples.append(sizes_mb(pids))
        if number % 50 == 0:
            print(number, {key: round(size) for key, size in samples[-1].items()}, file=sys.stderr)
    for name in pids:
        middle, last = (
            statistics.median(sample[name] for sample in samples[:end][-25:])
            for end in (rounds // 2, rounds)
        )
        growth = 100 * (last / middle - 1)
        tell(f"growth of {name} in the second half", "%", growth, None, size_mb=round(last))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--updates", type=int, default=5000)
    parser.add_argument("--rounds", type=int, default=1000)
    parser.add_argument("sections", nargs="*", default=["large", "churn"])
    options = parser.parse_args()
    sections = {"large": (update_large_object, options.updates), "churn": (churn, options.rounds)}
    for run, count in [sections[name] for name in options.sections]:
        with tempfile.TemporaryDirectory() as home:
            os.environ |= {"RAYKUBE_HOME": home, "KUBECONFIG": f"{home}/config"}
            kube = raykube.up(nodes=1, members=1)
            try:
                run(kube, count)
            finally:
                kube.down()


if __name__ == "__main__":
    main()
