"""A fleet's Node together with its parsed annotation. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from cluster.kubelet.simulated.behaviour import NodeBehaviour
from cluster.kubelet.simulated.parsing import BehaviourError, of_node
from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Node:
    """A node. `pods` is its pods' default behaviour; `problem` is an annotation error or ""."""

    object: Object
    own: NodeBehaviour = field(default_factory=NodeBehaviour)
    pods: Mapping[str, Any] = field(default_factory=dict)
    problem: str = ""


def understood(node: Object) -> Node:
    """Parse a node's annotation. An invalid one makes the node NotReady with the reason."""
    try:
        own, pods = of_node(node)
    except BehaviourError as error:
        return Node(node, problem=str(error))
    return Node(node, own, pods)
