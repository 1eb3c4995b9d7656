"""Drains nodes under load, as experiments: a Service with two ready replicas loses no request.

One application exits at once on SIGTERM, and has a preStop hook that outlasts the removal of its
endpoint. The other has no hook, keeps serving for a second, and then finishes its open requests.
Prints a JSON line for each drain. The exit code is 1 unless every experiment passed.
"""

from __future__ import annotations

import asyncio
import sys
from typing import Any

from campaigns.experiments import kubectl, perform, print_line
from cluster.lab.results.claims import PASSED
from cluster.machinery.image_names import HOST_NAME

NAMESPACE = "drain"
CLIENTS = 4
CORDONED_S = 3

SERVER = """
import http.server, os, signal, sys, threading, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(0.01)
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"ok")
    def log_message(self, *args):
        pass
class Server(http.server.ThreadingHTTPServer):
    daemon_threads = False
    request_queue_size = 128
server = Server((os.environ["POD_IP"], 8080), Handler)
def finish():
    time.sleep(1)
    server.shutdown()
def end(*args):
    threading.Thread(target=finish).start()
if os.environ["GRACEFUL"] == "yes":
    signal.signal(signal.SIGTERM, end)
else:
    signal.signal(signal.SIGTERM, lambda *args: os._exit(0))
server.serve_forever()
server.server_close()
"""


def application(name: str, graceful: bool) -> list[dict[str, Any]]:
    """Return a Deployment with two pods on different nodes, its Service and its disruption
    budget.
    """
    labels = {"app": name}
    container: dict[str, Any] = {
        "name": "c", "image": HOST_NAME, "command": ["python3", "-c", SERVER],
        "env": [
            {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": "GRACEFUL", "value": "yes" if graceful else "no"},
        ],
        "readinessProbe": {"httpGet": {"path": "/", "port": 8080}, "periodSeconds": 1},
    }  # fmt: skip
    if not graceful:
        container["lifecycle"] = {"preStop": {"exec": {"command": ["sleep", "2"]}}}
    term = {"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": labels}}
    spec = {
        "containers": [container], "terminationGracePeriodSeconds": 10,
        "affinity": {
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
        },
    }  # fmt: skip
    template = {"metadata": {"labels": labels}, "spec": spec}
    selector = {"matchLabels": labels}
    return [
        _object("apps/v1", "Deployment", name, replicas=2, selector=selector, template=template),
        _object("v1", "Service", name, selector=labels, ports=[{"port": 80, "targetPort": 8080}]),
        _object("policy/v1", "PodDisruptionBudget", name, minAvailable=1, selector=selector),
    ]


def _object(api_version: str, kind: str, name: str, **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec
    }  # fmt: skip


APPLICATIONS = {"with-hook": False, "graceful": True}
"""Application names, and whether each finishes its in-flight requests by itself."""


def _deploy(folder: str) -> None:
    items = [each for name, how in APPLICATIONS.items() for each in application(name, how)]
    manifest = {"apiVersion": "v1", "kind": "List", "items": items}
    kubectl(folder, "-n", NAMESPACE, "create", "-f", "-", manifest=manifest)
    kubectl(folder, "-n", NAMESPACE, "rollout", "status", "deployment", "--timeout=180s")


def _drain(folder: str, number: int) -> bool:
    """Drain a node that runs pods of the applications, and return whether the experiment passed."""
    placed = kubectl(folder, "-n", NAMESPACE, "get", "pods", "-o=jsonpath={..spec.nodeName}")
    nodes = sorted({*placed.split()})
    node = nodes[number % len(nodes)]
    checks = [
        {"name": name, "http": {"url": f"http://{name}.{NAMESPACE}.svc/"}, "every": "1ms"}
        for name in [*APPLICATIONS] * CLIENTS
    ]
    fault = {"action": "Drain", "target": {"name": node}, "after": "1s", "for": f"{CORDONED_S}s"}
    spec = {"duration": "1s", "load": {"clients": 0}, "checks": checks, "faults": [fault]}
    result = asyncio.run(perform(folder, "drain", spec))
    evicted = sum(fault["evidence"].get("pods evicted", 0) for fault in result["faults"])
    print_line({
        "drained": node, "drain_s": result["figures"]["seconds"], "evicted": evicted,
        "answered": sum(check["answers"] - check["failures"] for check in result["checks"]),
        "failed": {
            name: sum(check["failures"] for check in result["checks"] if check["name"] == name)
            for name in APPLICATIONS
        },
        "errors": result["reasons"],
    })  # fmt: skip
    return bool(result["verdict"] == PASSED and evicted)


def main() -> None:
    """usage: python -m campaigns.drain CLUSTER_DIRECTORY [TIMES]"""
    folder, *rest = sys.argv[1:]
    kubectl(folder, "create", "namespace", NAMESPACE)
    try:
        _deploy(folder)
        passed = [_drain(folder, number) for number in range(int(rest[0]) if rest else 3)]
    finally:
        kubectl(folder, "delete", "namespace", NAMESPACE, "--wait=false")
    sys.exit(0 if all(passed) else 1)


if __name__ == "__main__":
    main()
