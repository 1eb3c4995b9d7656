"""The pod load of an experiment: a Deployment behind a Service, with pods replaced one by one.

This keeps schedulers, controllers, kubelets, proxies and cluster DNS busy during faults.
"""

from __future__ import annotations

import asyncio
import contextlib

from actors.seams.randomness import Randomness
from cluster.client import Client, ClientError
from cluster.lab.chaos.checks.monitor import CheckMonitor
from cluster.lab.chaos.spec.experiment import Check
from cluster.machinery import ip_families, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

NAME = "load"
PORT = 8080
REPLACED_S = 2.0
START_S = 60.0
PROBE_S, TIMEOUT_S = 0.25, 4.0
CHECK = "pods"
SUCCESSES = 12
"""Successful probes in a row, enough to have reached every pod."""

PROGRAM = f"""
import http.server, os, signal, socket

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            socket.getaddrinfo("{NAME}", 80)
            self.send_response(200)
        except OSError:
            self.send_response(500)
        self.end_headers()

    def log_message(self, *_):
        pass

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))  # PID 1 has no default handler.
http.server.ThreadingHTTPServer((os.environ["POD_IP"], {PORT}), Handler).serve_forever()
"""
"""Responds with 200 if the pod can resolve its own Service."""


class Pods:
    """Runs `count` pods as load, in a namespace that the caller creates and deletes."""

    def __init__(self, client: Client, namespace: str, count: int, randomness: Randomness) -> None:
        self._client, self._namespace, self._count = client, namespace, count
        self._randomness = randomness

    async def start(self, folder: str) -> CheckMonitor:
        """Create the pods, wait until they are ready, and return a monitor for their Service.

        Raises ApiError, ClientError or TimeoutError.
        """
        service = await self._client.create("services", _service(), self._namespace)
        await self._client.create("poddisruptionbudgets.policy", _budget(), self._namespace)
        await self._client.create("deployments.apps", _deployment(self._count), self._namespace)
        async with asyncio.timeout(START_S):
            while (await self._ready()) < self._count:  # noqa: ASYNC110 - asks the API each time
                await asyncio.sleep(PROBE_S)
        address = ip_families.host_port(service["spec"]["clusterIP"], 80)
        http = {"url": f"http://{address}/", "status": 200}
        return CheckMonitor(Check(CHECK, PROBE_S, TIMEOUT_S, float("inf"), http), SUCCESSES, folder)

    async def _ready(self) -> int:
        found = await self._client.get("deployments.apps", NAME, self._namespace)
        return int((found.get("status") or {}).get("readyReplicas") or 0)

    async def keep_replacing(self) -> None:
        while True:
            await asyncio.sleep(REPLACED_S)
            with contextlib.suppress(ApiError, ClientError):
                await self._delete_one()

    async def _delete_one(self) -> None:
        """Delete one ready pod.

        Unready pods are left alone, so that a stuck pod is still noticed.
        """
        found = await self._client.list("pods", self._namespace, label_selector=f"app={NAME}")
        alive = [p for p in found["items"] if not p["metadata"].get("deletionTimestamp")]
        ready = sorted(meta.name(pod) for pod in alive if meta.condition_is(pod, "Ready"))
        if ready and len(alive) >= self._count:
            await self._client.delete("pods", self._randomness.choice(ready), self._namespace)


def _service() -> Object:
    ports = [{"port": 80, "targetPort": PORT}]
    return {"metadata": {"name": NAME}, "spec": {"selector": {"app": NAME}, "ports": ports}}


def _budget() -> Object:
    selector = {"matchLabels": {"app": NAME}}
    return {"metadata": {"name": NAME}, "spec": {"selector": selector, "maxUnavailable": 1}}


def _deployment(count: int) -> Object:
    labels = {"app": NAME}
    pod = {"metadata": {"labels": labels}, "spec": _pod()}
    spec = {"replicas": count, "selector": {"matchLabels": labels}, "template": pod}
    return {"metadata": {"name": NAME}, "spec": spec}


def _pod() -> Object:
    own = {"fieldRef": {"fieldPath": "status.podIP"}}
    container = {
        "name": NAME,
        "image": "raykube.dev/host-files",
        "command": ["python3", "-c", PROGRAM],
        "env": [{"name": "POD_IP", "valueFrom": own}],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
    }
    return {"terminationGracePeriodSeconds": 1, "containers": [container]}
