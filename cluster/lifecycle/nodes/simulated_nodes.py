"""Adds and removes simulated nodes, which are created through the API."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from actors import control, discovery, state_files
from actors.control import messages
from actors.errors import ActorError
from cluster import compose
from cluster.client import Client, Informer
from cluster.kubelet.simulated import fleet, parsing, registration
from cluster.kubelet.simulated.nodes import FLEET, Model
from cluster.lifecycle import startup
from cluster.lifecycle.api_client import with_api
from cluster.lifecycle.certificate_renewal import authority_of
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import InvalidRequest, LifecycleError, NotReady
from cluster.lifecycle.progress import Progress
from cluster.machinery import config_files, meta

WAIT_S = 300.0
POLL_S = 0.2


def is_tainted(cluster: compose.ClusterSpec) -> bool:
    """Return whether to taint simulated nodes, so that ordinary pods stay on the real nodes."""
    return cluster.nodes > 0


def add(
    cluster: compose.ClusterSpec,
    count: int,
    model: Model,
    prefix: str,
    wait_s: float,
    progress: Progress,
) -> None:
    """Create `count` simulated nodes, and wait until they are Ready. Raises LifecycleError."""
    fleets = _fleets(cluster)

    async def work(client: Client) -> None:
        names = await registration.register(client, count, model, fleets=fleets, prefix=prefix)
        if wait_s > 0:
            await _wait_ready(client, names, wait_s, progress)

    with progress.step(f"Simulating {count} nodes"):
        with_api(cluster, work)


async def _wait_ready(
    client: Client, names: Sequence[str], wait_s: float, progress: Progress
) -> None:
    """Watch the nodes, because repeated lists of thousands of nodes would delay their startup."""
    clock, waiting = client.seams.clock, set(names)

    def observe(kind: str, old: meta.Object | None, new: meta.Object | None) -> None:
        if new is not None and meta.condition_is(new, "Ready"):
            waiting.discard(meta.name(new))

    informer = Informer(client, "nodes", label_selector=FLEET, compact=True)
    informer.subscribe(observe)
    informer.start()
    deadline_s = clock.now() + wait_s
    try:
        while waiting:
            if clock.now() > deadline_s:
                raise NotReady(
                    f"{len(waiting)} of {len(names)} nodes are not Ready after {wait_s:.0f} s",
                    hint="see `kubectl get nodes` and `raykube status`",
                )
            progress.detail(f"{len(names) - len(waiting)} of {len(names)}")
            await clock.sleep(POLL_S)
    finally:
        await informer.stop()


def _fleets(cluster: compose.ClusterSpec) -> list[str]:
    found = [
        name for name, entry in discovery.read(cluster.folder).items() if entry["kind"] == "fleet"
    ]
    return sorted(found) or [_add_fleet(cluster)]


def _add_fleet(cluster: compose.ClusterSpec) -> str:
    """Start a fleet, the actor that runs simulated nodes, and return its name.

    Raises LifecycleError.
    """
    try:
        spec = compose.fleet(cluster, discovery.read(cluster.folder), authority_of(cluster))
        control.call(cluster.folder, messages.Add(spec))
    except (ActorError, ValueError) as error:
        hint = f"see `raykube status --name {cluster.name}`"
        raise LifecycleError(f"failed to start a node simulator: {error}", hint=hint) from error
    actors = Path(cluster.path("actors"))
    names = startup.actor_names(cluster)
    if spec.name not in names:
        state_files.write_durable(actors, "\n".join([*names, spec.name]).encode())
    return spec.name


def put_rules(cluster: compose.ClusterSpec, path: str) -> None:
    try:
        text = config_files.text(Path(path).read_bytes(), path)
        parsing.rules(text, path)
    except ValueError as error:
        raise InvalidRequest(str(error)) from None
    metadata = {"name": fleet.RULES_NAME, "namespace": fleet.RULES_NAMESPACE}
    config: dict[str, Any] = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    config["data"] = {fleet.RULES_KEY: text}

    async def work(client: Client) -> None:
        await client.patch(
            "configmaps", fleet.RULES_NAME, config, fleet.RULES_NAMESPACE, kind="apply", force=True
        )

    with_api(cluster, work)


def remove(name: str, nodes: Sequence[str], everything: bool) -> list[str]:
    """Remove simulated nodes, and return their names.

    If any node is not simulated, raise LifecycleError and remove nothing.
    """
    cluster = clusters.load(name)

    async def work(client: Client) -> list[str]:
        known = [node["metadata"]["name"] for node in await registration.simulated(client)]
        if unknown := sorted(set(nodes) - set(known)):
            raise InvalidRequest(
                f"no node named {unknown[0]} can be removed",
                hint="see `kubectl get nodes`",
            )
        chosen = known if everything else list(nodes)
        await registration.remove(client, chosen)
        return chosen

    return with_api(cluster, work)
