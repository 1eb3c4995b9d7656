"""An operator and an HTTP server with known rate limits. As a program, this is the operator."""

from __future__ import annotations

import asyncio
import json
import os
import sys
from pathlib import Path
from typing import Any

from actors.tasks import Tasks
from cluster.machinery.meta import Object
from raykube.client import ApiError, Client, ClientConfig, Informer, custom_resource, system_seams

SCHEMA = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
    "metadata": {"name": "foos.stress.example"},
    "spec": {
        "group": "stress.example", "scope": "Namespaced",
        "names": {"kind": "Foo", "plural": "foos"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": SCHEMA}],
    },
}  # fmt: skip
FOO = {"apiVersion": "stress.example/v1", "kind": "Foo", "spec": {"replicas": 0}}
FOOS = {
    "name": "foos", "template": json.dumps(FOO),
    "ready": "object.status.availableReplicas == object.spec.replicas",
}  # fmt: skip
SERVER = r"""
import asyncio, os, signal, sys, time
free_s = 0
async def serve(reader, writer):
    global free_s
    while line := await reader.readline():
        if line == b"\r\n":
            start_s = max(free_s, time.monotonic())
            free_s = start_s + 1 / float(sys.argv[1])
            await asyncio.sleep(start_s - time.monotonic())
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
    writer.close()
async def main():
    await (await asyncio.start_server(serve, "0.0.0.0", 8080)).serve_forever()
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
asyncio.run(main())
"""


def operator(objects_per_s: float) -> list[str]:
    return [sys.executable, "-P", __file__, str(objects_per_s)]


def server(requests_per_s: float) -> str:
    """Return the manifest of the Deployment and the Service `web`."""
    command, labels = ["python3", "-Sc", SERVER, str(requests_per_s)], {"app": "web"}
    container = {"name": "web", "image": "raykube.dev/host-files", "command": command}
    container["readinessProbe"] = {"tcpSocket": {"port": 8080}, "periodSeconds": 1}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container]}}
    items = [
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
         "spec": {"selector": {"matchLabels": labels}, "template": template}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
         "spec": {"selector": labels, "ports": [{"port": 8080}]}},
    ]  # fmt: skip
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def profile_option(file: Path, **spec: Any) -> str:
    """Write a profile whose limits for raykube hold on any host, and return its option."""
    patient = dict.fromkeys(("create", "delete", "get", "list", "ready"), "2m")
    head = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "StressProfile"}
    file.write_text(json.dumps(head | {"spec": {"p99": patient, **spec}}))
    return f"--profile={file}"


async def _operate(objects_per_s: float) -> None:
    client = Client(ClientConfig.from_kubeconfig(os.environ["KUBECONFIG"]), system_seams())
    foos, tasks = custom_resource("stress.example", "v1", "foos", "Foo"), Tasks()
    loop, free_s = asyncio.get_running_loop(), 0.0

    async def reconcile(metadata: Object, start_s: float) -> None:
        await asyncio.sleep(start_s - loop.time())
        status = {"status": {"availableReplicas": 0}}
        await client.patch(foos, metadata["name"], status, metadata["namespace"])

    def on_event(kind: str, _old: Object | None, new: Any) -> None:
        nonlocal free_s
        if kind == "add":
            start_s = max(free_s, loop.time())
            free_s = start_s + 1 / objects_per_s
            tasks.run("reconcile", reconcile(new["metadata"], start_s), expected=(ApiError,))

    (informer := Informer(client, foos)).subscribe(on_event)
    informer.start()
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_operate(float(sys.argv[1])))
