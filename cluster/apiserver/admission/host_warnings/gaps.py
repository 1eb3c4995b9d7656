"""Decides which of the nodes' missing features deserve a warning. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from cluster.apiserver.admission.host_warnings.nodes import Node, NodeGroups
from cluster.machinery.host_features import HostFeatures
from cluster.machinery.meta import Object


class Gap(NamedTuple):
    """A feature that an object needs and a node lacks."""

    field: str
    """The path of the field, relative to the spec that was checked."""
    problem: str
    remedy: str
    """The first alternative must work without root."""

    def below(self, path: str) -> Gap:
        """Return the gap with its field relative to an enclosing object."""
        return self._replace(field=f"{path}.{self.field}" if self.field else path)

    def __str__(self) -> str:
        return f"{self.field}: {self.problem}; {self.remedy}"


def find(
    check: Callable[[HostFeatures], Iterable[Gap]],
    groups: NodeGroups,
    is_eligible: Callable[[Node], bool] = lambda _node: True,
    *,
    needs_every_node: bool = False,
) -> list[Gap]:
    """Return the gaps that all eligible nodes have, or with `needs_every_node`, that any has."""
    results = [(list(check(features)), nodes) for features, nodes in groups.items()]
    if not any(gaps for gaps, _ in results):
        return []  # The usual request never looks at individual nodes.
    eligible = [gaps for gaps, nodes in results if any(map(is_eligible, nodes.values()))]
    if not eligible:
        return []
    if needs_every_node:
        return list(dict.fromkeys(gap for gaps in eligible for gap in gaps))
    common_fields = set.intersection(*({gap.field for gap in gaps} for gaps in eligible))
    return [gap for gap in eligible[0] if gap.field in common_fields]


def containers(spec: Object) -> Iterator[tuple[str, Object]]:
    """Yield the field path and the content of each container in a pod spec."""
    for kind in ("initContainers", "containers"):
        for index, container in enumerate(spec.get(kind) or ()):
            yield f"{kind}[{index}]", container


def command_line(container: Object) -> str:
    return " ".join([*(container.get("command") or ()), *(container.get("args") or ())])
