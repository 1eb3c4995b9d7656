"""A simulated user who creates, updates and deletes bare pods with sidecars and probes."""

from __future__ import annotations

import contextlib

from actors.seams import Randomness
from cluster.client import Client, ClientError
from cluster.lab.simulation import manifests
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_NAMESPACE = "bare-pods"
_NAMES = ("first", "second")
_PAUSES_S = (0.1, 2.0, 8.0)


async def run(client: Client, randomness: Randomness) -> None:
    """Perform random actions until cancelled."""
    while True:
        await client.seams.clock.sleep(randomness.choice(_PAUSES_S))
        with contextlib.suppress(ApiError, ClientError):
            await _act(client, randomness.choice(_NAMES), randomness)


async def _act(client: Client, name: str, pick: Randomness) -> None:
    if await client.find("namespaces", _NAMESPACE) is None:
        await client.create("namespaces", manifests.namespace(_NAMESPACE))
    elif (pod := await client.find("pods", name, _NAMESPACE)) is None:
        await client.create("pods", _pod(name, pick))
    elif pick.random() < 0.4:
        await client.delete("pods", name, _NAMESPACE, grace_period_s=pick.choice([1, 3]))
    else:
        kind = pick.choice(
            [kind for kind in ("containers", "initContainers") if kind in pod["spec"]]
        )
        container = pick.choice(pod["spec"][kind])
        change = {"name": container["name"], "image": f"sim:v{pick.randint(1, 9)}"}
        await client.patch("pods", name, {"spec": {kind: [change]}}, _NAMESPACE, kind="strategic")


def _pod(name: str, pick: Randomness) -> Object:
    probe = {"livenessProbe": {"tcpSocket": {"port": 80}}}
    spec = {
        "containers": [{"name": "c", "image": "sim:v1"} | probe],
        "restartPolicy": pick.choice(["Always", "OnFailure", "OnFailure", "Never"]),
        "terminationGracePeriodSeconds": 4,
    }
    if pick.random() < 0.6:
        sidecar = {"image": "sim:v1", "restartPolicy": "Always"}
        spec["initContainers"] = [sidecar | {"name": "proxy"}, sidecar | {"name": "logs"}]
    annotations = {"sim/hang-s": "1"} if pick.random() < 0.5 else {}
    metadata = {"name": name, "namespace": _NAMESPACE, "annotations": annotations}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
