"""Resident memory of three store members per pod and per revision.

usage: scripts/bench history [--pods 20000] [--churn 1.0]

Each pod is written in the versions that a Deployment's pod has in a real API server, with its own
name, UID, node, address and times. `--churn` is the share of the pods that is then replaced.
Nothing is compacted meanwhile.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import pathlib
import re
import tempfile
import time
import uuid
from collections.abc import Iterator

from etcd import resident_bytes
from figures import tell
from pods import pod

from actors.seams import system_seams
from campaigns.store.processes import StoreProcesses
from cluster.client.config import ClientConfig
from cluster.client.rest import Client
from cluster.lab.harness.dev import dev_cluster
from cluster.storage import encoding
from raftstore.client import StoreClient

WRITERS = 16
_TIME = re.compile(rb"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")
_CONTAINER_ID = re.compile(rb'(?<=://)[^"]+')


class PodVersions:
    """The stored versions of one real pod, as a template for others."""

    def __init__(self) -> None:
        spec = {"containers": pod("")["spec"]["containers"]}
        labels = {"app": "bench"}
        template = {"metadata": {"labels": labels}, "spec": spec}
        deployment = {
            "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "bench"},
            "spec": {"selector": {"matchLabels": labels}, "template": template},
        }  # fmt: skip
        with dev_cluster() as cluster:
            revision = cluster.revision()
            cluster.apply(deployment)
            asyncio.run(self._record(str(cluster.kubeconfig), str(revision)))

    async def _record(self, kubeconfig: str, revision: str) -> None:
        client = Client(ClientConfig.from_kubeconfig(kubeconfig), system_seams())
        self.values = []
        async for _, found in client.watch("pods", "default", resource_version=revision):
            self.values.append(encoding.encode(found))
            if any(each["ready"] for each in found["status"].get("containerStatuses", ())):
                break
        await client.close()
        own = found["metadata"]["name"], found["metadata"]["uid"], found["spec"]["nodeName"]
        self._own = [text.encode() for text in (*own, found["status"]["podIP"])]

    def of(self, number: int) -> Iterator[bytes]:
        name, address = f"bench-{os.urandom(8).hex()}", f"10.{number % 200}.{number % 251}.7"
        others = name, str(uuid.uuid4()), f"node-{number % 5000}", address
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(number // 20)).encode()
        for value in self.values:
            own = _CONTAINER_ID.sub(os.urandom(32).hex().encode(), _TIME.sub(now, value))
            for old, new in zip(self._own, others, strict=True):
                own = own.replace(old, new.encode())
            yield own


def key(number: int) -> bytes:
    return b"/registry/pods/namespace-%d/bench-5d8f7c9b6d-%06d" % (number % 100, number)


async def measure(store: StoreProcesses, versions: PodVersions, pods: int, churn: float) -> None:
    client = StoreClient(store.endpoints, timeout_s=120.0)
    await client.start(system_seams())

    async def write(numbers: Iterator[int]) -> None:
        for number in numbers:
            if number >= pods:
                await client.delete(key(number - pods))
            for value in versions.of(number):
                await client.put(key(number), value)

    async def phase(numbers: range) -> tuple[int, float]:
        """Write pods. Return the revision and the members' mean resident size."""
        remaining = iter(numbers)
        await asyncio.gather(*(write(remaining) for _ in range(WRITERS)))
        revision = (await client.put(b"end", b"")).revision
        return revision, sum(resident_bytes(store.pid(name)) for name in store.names) / 3

    _, empty = await phase(range(0))
    revision, filled = await phase(range(pods))
    sizes = [len(value) for value in versions.values]
    tell("memory per pod and member", "B", (filled - empty) / pods, None, version_bytes=sizes)
    last, churned = await phase(range(pods, pods + int(pods * churn)))
    tell("memory per revision of churn", "B", (churned - filled) / (last - revision), None)
    tell("memory per member", "MB", churned / 1e6, None, pods=pods, revisions=last)
    await client.stop()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--pods", type=int, default=20_000)
    parser.add_argument("--churn", type=float, default=1.0)
    arguments = parser.parse_args()
    template = PodVersions()
    with tempfile.TemporaryDirectory(prefix="rk-bench-") as directory:
        members = StoreProcesses(pathlib.Path(directory))
        try:
            members.start()
            asyncio.run(measure(members, template, arguments.pods, arguments.churn))
        finally:
            members.stop()
