"""Pods of an experiment: a Deployment behind a Service, of which one after the other is replaced.

So schedulers, controllers, kubelets, proxies and the cluster's DNS have work while others fail.
"""

from __future__ import annotations

import asyncio
import contextlib
import time

from actors.seams.randomness import Randomness
from actors.tasks import Tasks
from cluster.chaos.checks import Asked
from cluster.chaos.experiment import Check
from cluster.client import Client, ClientError
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

NAME = "load"
PORT = 8080
REPLACED_S = 2.0
START_S = 60.0
ASKED_S, ANSWER_S = 0.25, 4.0
ENOUGH = 12
"""Good answers in a row: every pod has given some."""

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
"""Answers with 200 if the pod can look up its own Service."""


class Pods:
    """`count` of them, in the namespace that is given; with 0 nothing is done.

    What cannot work on a cluster anyway leaves the experiment undecided: `working` is false.
    """

    def __init__(self, client: Client, namespace: str, count: int, randomness: Randomness) -> None:
        self._client, self._namespace, self._count = client, namespace, count
        self._randomness = randomness
        self._replacing: asyncio.Task[None]
        self.working = False
        self._http = {"url": "", "status": 200}
        self.asked = Asked(Check("pods", ASKED_S, ANSWER_S, float("inf"), self._http))

    async def start(self) -> str:
        """Wait until they answer; why they do not."""
        if self._count:
            await self.stop()  # what an experiment left that was killed
            try:
                await self._start()
                self.working = True
            except (ApiError, ClientError, TimeoutError) as error:
                return str(error) or f"they did not answer within {START_S:g} s"
        return ""

    async def _start(self) -> None:
        service = await self._create("services", _service())
        await self._create("poddisruptionbudgets.policy", _budget())
        await self._create("deployments.apps", _deployment(self._count))
        self._http["url"] = f"http://{service['spec']['clusterIP']}/"
        async with asyncio.timeout(START_S):
            while (await self._ready()) < self._count:  # noqa: ASYNC110 - asks the API each time
                await asyncio.sleep(ASKED_S)
            await self._answer()

    async def _create(self, resource: str, obj: Object) -> Object:
        return await self._client.create(resource, obj, self._namespace)

    async def _ready(self) -> int:
        found = await self._client.get("deployments.apps", NAME, self._namespace)
        return int((found.get("status") or {}).get("readyReplicas") or 0)

    async def _answer(self) -> None:
        """Return once the Service has given good answers alone for a while."""
        good = 0
        while good < ENOUGH:
            begun_s = time.monotonic()
            problem = await self.asked.ask()
            self.asked.note(problem, begun_s, time.monotonic())
            good = 0 if problem else good + 1
            await asyncio.sleep(ASKED_S if problem else 0)

    def begin(self, tasks: Tasks) -> None:
        """Replace one after the other, and ask them all the time."""
        if self.working:
            tasks.run("check", self.asked.run(), NAME)
            self._replacing = tasks.run("pods", self._replace())

    def rest(self) -> None:
        """Replace none any more."""
        if self.working:
            self._replacing.cancel()

    async def recover(self, until_s: float) -> None:
        """Wait until they answer again, which they have to by then."""
        if not self.working:
            return
        self.asked.unanswered = True
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(ANSWER_S, until_s - time.monotonic())):
                await self._answer()
                self.asked.unanswered = False

    async def _replace(self) -> None:
        while True:
            await asyncio.sleep(REPLACED_S)
            with contextlib.suppress(ApiError, ClientError):
                await self._delete_one()

    async def _delete_one(self) -> None:
        """One that is ready: a pod that is stuck has to stay, or it would hide what went wrong."""
        found = await self._client.list("pods", self._namespace, label_selector=f"app={NAME}")
        alive = [p for p in found["items"] if not p["metadata"].get("deletionTimestamp")]
        ready = sorted(meta.name(pod) for pod in alive if meta.condition_is(pod, "Ready"))
        if ready and len(alive) >= self._count:
            await self._client.delete("pods", self._randomness.choice(ready), self._namespace)

    async def stop(self) -> None:
        """Remove everything."""
        if not self._count:
            return
        for resource in ("deployments.apps", "services", "poddisruptionbudgets.policy"):
            with contextlib.suppress(ApiError, ClientError):
                await self._client.delete(resource, NAME, self._namespace)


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
