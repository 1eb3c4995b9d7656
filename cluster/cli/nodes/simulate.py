"""Parses the options of `raykube nodes simulate`."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.cli.errors import USAGE, CommandError
from cluster.cli.progress import Progress
from cluster.kubelet.simulated import parsing
from cluster.kubelet.simulated.nodes import Model
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.nodes.simulated_nodes import add, is_tainted, put_rules
from cluster.machinery import quantity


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
        put_rules(cluster, rules)
    add(cluster, count, model, prefix, wait, Progress(quiet=False))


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
