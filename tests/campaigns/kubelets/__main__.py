"""`scripts/chaos kubelet`: repeated SIGKILL of a kubelet while pods run, start and stop.

usage: scripts/chaos kubelet [--seed N] [--times 50] [--pods 10]

Adds a node to a running cluster, with a kubelet in its own process. No pod may restart or lose a
process. Once all pods are deleted, the node may not have leaked a process, a mount or a network
namespace. Prints a JSON line, and exits with 1 on a violation.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import random
import sys
import tempfile
from pathlib import Path
from typing import Any

import uvloop

from actors.seams import system_seams
from campaigns.kubelets.campaign import Kills, Outcome, until
from campaigns.kubelets.process import KubeletProcess
from cluster.client import Client, ClientConfig
from cluster.compose.cluster_spec import ClusterSpec
from cluster.engine.sandboxes.pod_networks import gateway
from cluster.kubelet.runtimes.reap import reap
from cluster.lifecycle.directory import spec_file
from cluster.pki import Authority, KeyPair

NODE = "killed-again"
PLACE = 250
"""The node's index, higher than that of any regular node."""


def config(folder: Path, spec: ClusterSpec, servers: tuple[str, ...]) -> dict[str, Any]:
    """Return the kubelet's config, with certificates from the cluster CA."""
    pair = KeyPair(*((Path(spec.folder) / "pki" / f"ca.{p}").read_bytes() for p in ("crt", "key")))
    pods = spec.pod_range(PLACE)
    address = gateway(pods)
    issued = Authority(pair).issue(f"system:node:{NODE}", ["system:nodes"], names=[address])
    files = {"ca": pair.certificate, "cert": issued.certificate, "key": issued.key}
    for part, content in files.items():
        (folder / part).write_bytes(content)
    identity = {part: str(folder / part) for part in files}
    return {
        "node_name": NODE,
        "node_ip": address,
        "client": {"servers": list(servers), **identity},
        "data_dir": str(folder / "data"),
        "pod_cidr": pods,
        "cluster_dns": spec.dns_address,
        "cluster_domain": ClusterSpec.cluster_domain,
        "tls": identity,
        **spec.kubelet_network(),
    }


async def kill_again(cluster: str, seed: int, times: int, pods: int) -> Outcome:
    client_config = ClientConfig.from_kubeconfig(str(Path(cluster) / "kubeconfig"))
    client = Client(client_config, system_seams(), "raykube-faults")
    namespace = f"kubelet-{seed}"
    metadata = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}
    await client.create("namespaces", metadata)

    async def has_account() -> bool:
        return bool((await client.list("serviceaccounts", namespace))["items"])

    await until(has_account)
    with tempfile.TemporaryDirectory(prefix="rk-kills-") as folder:
        made = config(Path(folder), spec_file.read(Path(cluster)), client_config.servers)
        kubelet = KubeletProcess(made, Path(folder), [])
        kubelet.start()
        try:
            kills = Kills(client, namespace, NODE, kubelet, random.Random(seed))
            return await kills.run(times, pods)
        finally:
            kubelet.stop()
            reap(kubelet.data_dir)
            await client.delete("nodes", NODE)
            await client.delete("namespaces", namespace)
            await client.close()


def main() -> int:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("cluster", help="the folder of the running cluster")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(1 << 16))
    parser.add_argument("--times", type=int, default=50)
    parser.add_argument("--pods", type=int, default=10)
    arguments = parser.parse_args()
    uvloop.install()
    outcome = asyncio.run(
        kill_again(arguments.cluster, arguments.seed, arguments.times, arguments.pods)
    )
    print(json.dumps({"seed": arguments.seed, **outcome.told()}), flush=True)
    return 1 if outcome.violations else 0


if __name__ == "__main__":
    sys.exit(main())
