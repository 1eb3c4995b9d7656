"""Pairs a simulated Node with the parsed annotation that configures its behaviour.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from cluster.kubelet.simulated.behaviour import NodeBehaviour
from cluster.kubelet.simulated.parsing import BehaviourError, of_node
from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Node:
    """A simulated Node and its parsed behaviour annotation.

    `pods` is the default behaviour of the node's pods. `problem` describes an error in the
    annotation, or is "".
    """

    object: Object
    own: NodeBehaviour = field(default_factory=NodeBehaviour)
    pods: Mapping[str, Any] = field(default_factory=dict)
    problem: str = ""


def understood(node: Object) -> Node:
    """Parse a node's behaviour annotation.

    If the annotation is invalid, the error is stored in the result and later reported as the reason
    why the node is NotReady.
    """
    try:
        own, pods = of_node(node)
    except BehaviourError as error:
        return Node(node, problem=str(error))
    return Node(node, own, pods)
