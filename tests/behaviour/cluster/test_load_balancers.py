"""Services of type LoadBalancer in a single-host cluster."""

from __future__ import annotations

import json
from typing import Any
from urllib.request import urlopen

from patience import eventually, timeout

SERVER = "python3 -m http.server 8080 --bind $POD_IP --directory /tmp"
ADDRESS = "{.status.loadBalancer.ingress[0].ip}"


def objects() -> dict[str, Any]:
    ip = {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}
    container = {"name": "c", "image": "none", "command": ["sh", "-c", SERVER], "env": [ip]}
    meta = {"name": "web", "labels": {"app": "web"}}
    ports = [{"port": 8088, "targetPort": 8080}]
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": ports}
    spec["allocateLoadBalancerNodePorts"] = False
    pod_spec = {"containers": [container], "terminationGracePeriodSeconds": 1}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": meta, "spec": pod_spec}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}
    return {"apiVersion": "v1", "kind": "List", "items": [pod, service]}


def test_a_service_is_reachable_at_its_load_balancer_address(cluster: Any, namespace: str) -> None:
    manifest = cluster.folder / f"{namespace}.json"
    manifest.write_text(json.dumps(objects()))
    cluster.kubectl("-n", namespace, "create", "-f", str(manifest))
    cluster.kubectl("-n", namespace, "wait", f"--for=jsonpath={ADDRESS}", "service/web", timeout())
    cluster.kubectl("-n", namespace, "wait", "--for=condition=Ready", "pod/web", timeout())
    address = cluster.kubectl(
        "-n", namespace, "get", "service", "web", "-o", f"jsonpath={ADDRESS}"
    ).stdout
    url = f"http://{address}:8088/"

    def answers() -> bool:
        with urlopen(url, timeout=5) as answer:
            return bool(answer.status == 200)

    eventually(answers, f"an answer of {url}")
    cluster.kubectl("-n", namespace, "delete", "service", "web", timeout())
