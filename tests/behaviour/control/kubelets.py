"""A real kubelet that runs real processes, for a test's control plane."""

from __future__ import annotations

import asyncio
import contextlib

from cluster.kubelet.kubelet import Kubelet
from cluster.kubelet.runtimes.reap import reap

NODE_IP = "127.77.1.1"


@contextlib.asynccontextmanager
async def kubelet(plane, **config):
    """Run the kubelet of node n1."""
    data_dir = str(plane.folder / "node")
    started = Kubelet()
    client = {"servers": [plane.url], **plane.identity("system:node:n1", ["system:nodes"])}
    files = plane.identity("kubelet-n1", names=[NODE_IP])
    await started.start(plane.seams, {
        "node_name": "n1", "node_ip": NODE_IP, "client": client, "data_dir": data_dir,
        "pod_cidr": "127.77.1.0/24", "port": 0, "tls": files,
        "capacity": {"cpu": "4", "memory": "8Gi"}, **config,
    })  # fmt: skip
    try:
        yield started
    finally:
        await started.stop()
        await asyncio.to_thread(reap, data_dir)
