"""Subcommands of `raykube nodes` for simulated nodes, which are created through the API."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

import click

from actors import added, control, discovery
from actors.errors import ActorError
from actors.seams import system_seams
from cluster import compose
from cluster.cli.errors import NOT_READY, USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.client import Client, ClientConfig, ClientError
from cluster.kubelet.simulated import fleet, parsing, registration
from cluster.kubelet.simulated.nodes import Model
from cluster.lifecycle.certificate_renewal import authority_of
from cluster.lifecycle.directory import clusters
from cluster.machinery import config_files, meta, quantity
from cluster.machinery.status import ApiError

T = TypeVar("T")
WAIT_S = 300.0
POLL_S = 0.5


def simulate(
    name: str,
    count: int,
    prefix: str,
    zones: str,
    cpu: str,
    memory: str,
    pods: int,
    labels: Sequence[str],
    taint: bool | None,
    behaviour: str,
    rules: str | None,
    wait: float,
) -> None:
    """Add `count` simulated nodes to a running cluster. Raises CommandError."""
    cluster = clusters.load(name)
    model = Model(
        _amount(cpu, "--cpu"),
        _amount(memory, "--memory"),
        pods,
        [zone for zone in zones.split(",") if zone],
        [_label(text) for text in labels],
        is_tainted(cluster) if taint is None else taint,
        _annotations(behaviour),
    )
    if rules is not None:
        _put_rules(cluster, rules)
    add(cluster, count, model, prefix, wait, Progress(quiet=False))


def is_tainted(cluster: compose.ClusterSpec) -> bool:
    """Return whether to taint simulated nodes, so that ordinary pods stay on the real nodes."""
    return cluster.nodes > 0


def _amount(text: str, option: str) -> str:
    try:
        quantity.parse(text)
    except ValueError as error:
        raise CommandError(f"{option}: {error}", code=USAGE) from error
    return text


def _label(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not key or not equals:
        raise CommandError(f"--label: expected KEY=VALUE, found {text!r}", code=USAGE)
    return key, value


def _annotations(behaviour: str) -> list[tuple[str, str]]:
    if not behaviour:
        return []
    annotation = {parsing.ANNOTATION: behaviour}
    try:
        parsing.of_node({"metadata": {"annotations": annotation}})
    except parsing.BehaviourError as error:
        raise CommandError(f"--behaviour: {error}", code=USAGE) from error
    return list(annotation.items())


def add(
    cluster: compose.ClusterSpec,
    count: int,
    model: Model,
    prefix: str,
    wait_s: float,
    progress: Progress,
) -> None:
    """Create `count` simulated nodes, and wait until they are Ready. Raises CommandError."""
    fleets = _fleets(cluster)

    async def work(client: Client) -> None:
        names = await registration.register(client, count, model, fleets=fleets, prefix=prefix)
        deadline_s = client.seams.clock.now() + wait_s
        while wait_s > 0 and (waiting := await _unready(client, names)):
            if client.seams.clock.now() > deadline_s:
                raise CommandError(
                    f"{waiting} of {count} nodes are not Ready after {wait_s:.0f} s",
                    hint="see `kubectl get nodes` and `raykube status`",
                    code=NOT_READY,
                )
            progress.detail(f"{count - waiting} of {count}")
            await client.seams.clock.sleep(POLL_S)

    with progress.step(f"Simulating {count} nodes"):
        with_api(cluster, work)


async def _unready(client: Client, names: Sequence[str]) -> int:
    nodes = await registration.simulated(client)
    ready = {node["metadata"]["name"] for node in nodes if meta.condition_is(node, "Ready")}
    return len(set(names) - ready)


def _fleets(cluster: compose.ClusterSpec) -> list[str]:
    found = [
        name for name, entry in discovery.read(cluster.folder).items() if entry["kind"] == "fleet"
    ]
    return sorted(found) or [_add_fleet(cluster)]


def _add_fleet(cluster: compose.ClusterSpec) -> str:
    """Start a fleet, the actor that runs simulated nodes, and return its name.

    Raises CommandError.
    """
    try:
        spec = compose.fleet(cluster, discovery.read(cluster.folder), authority_of(cluster))
        control.call(cluster.folder, {"verb": "add", "actor": added.to_dict(spec)})
    except (ActorError, ValueError) as error:
        hint = f"see `raykube status --name {cluster.name}`"
        raise CommandError(f"failed to start a node simulator: {error}", hint=hint) from error
    actors = Path(cluster.path("actors"))
    names = actors.read_text(encoding="utf-8").split("\n")
    if spec.name not in names:
        actors.write_text("\n".join([*names, spec.name]), encoding="utf-8")
    return spec.name


def _put_rules(cluster: compose.ClusterSpec, path: str) -> None:
    try:
        text = config_files.text(Path(path).read_bytes(), path)
        parsing.rules(text, path)
    except ValueError as error:
        raise CommandError(str(error), code=USAGE) from None
    metadata = {"name": fleet.RULES_NAME, "namespace": fleet.RULES_NAMESPACE}
    config: dict[str, Any] = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
    config["data"] = {fleet.RULES_KEY: text}

    async def work(client: Client) -> None:
        await client.patch(
            "configmaps", fleet.RULES_NAME, config, fleet.RULES_NAMESPACE, kind="apply", force=True
        )

    with_api(cluster, work)


def remove(name: str, nodes: Sequence[str], everything: bool) -> None:
    """Remove simulated nodes.

    If any node is not simulated, raise CommandError and remove nothing.
    """
    cluster = clusters.load(name)

    async def work(client: Client) -> list[str]:
        known = [node["metadata"]["name"] for node in await registration.simulated(client)]
        if unknown := sorted(set(nodes) - set(known)):
            raise CommandError(
                f"no node named {unknown[0]} can be removed",
                hint="see `kubectl get nodes`",
                code=USAGE,
            )
        chosen = known if everything else list(nodes)
        await registration.remove(client, chosen)
        return chosen

    click.echo(f"{len(with_api(cluster, work))} nodes removed")


def with_api(cluster: compose.ClusterSpec, work: Callable[[Client], Awaitable[T]]) -> T:
    """Run `work` with an administrator's API client and return its result."""

    async def run() -> T:
        config = ClientConfig.from_kubeconfig(cluster.path("kubeconfig"))
        client = Client(config, system_seams(), "raykube")
        try:
            return await work(client)
        finally:
            await client.close()

    try:
        return asyncio.run(run())
    except (ApiError, ClientError, ValueError) as error:
        raise CommandError(str(error)) from error
    except ExceptionGroup as group:
        first = group.exceptions[0]
        if isinstance(first, ApiError | ClientError | ValueError):
            raise CommandError(str(first)) from group
        raise
