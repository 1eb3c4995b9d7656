"""Computes the topology segments in which a CSI driver may create a volume.

This module does no I/O.
"""

from __future__ import annotations

import itertools
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence

from cluster.machinery import meta
from cluster.machinery.meta import Object

Segments = frozenset[tuple[str, str]]
"""The labels that identify one segment, such as a zone."""


def of_nodes(
    driver: str, csi_nodes: Iterable[Object], node: Callable[[str], Object | None]
) -> set[Segments]:
    """Return the segments that the driver runs in, from the labels of its nodes."""
    found = set()
    for csi_node in csi_nodes:
        metadata = (node(meta.name(csi_node)) or {"metadata": {}})["metadata"]
        labels = metadata.get("labels") or {}
        for entry in csi_node["spec"].get("drivers") or ():
            keys = entry.get("topologyKeys") or ()
            if entry["name"] == driver and all(key in labels for key in keys):
                found.add(frozenset((key, str(labels[key])) for key in keys))
    return found


def allowed(storage_class: Object) -> set[Segments]:
    """Return every topology segment that a StorageClass's allowedTopologies permits."""
    found = set()
    for term in storage_class.get("allowedTopologies") or ():
        expressions = term.get("matchLabelExpressions") or ()
        choices = [[(each["key"], value) for value in each["values"]] for each in expressions]
        found |= {frozenset(choice) for choice in itertools.product(*choices)}
    return found - {frozenset()}


def in_turn(parts: Iterable[Segments], volume: str) -> Sequence[Mapping[str, str]]:
    """Order segments by preference for a volume.

    The order is rotated by a hash of the volume's name, so it is the same for every retry.
    """
    ordered = [dict(sorted(part)) for part in sorted(parts, key=sorted)]
    start = zlib.crc32(volume.encode()) % len(ordered) if ordered else 0
    return [*ordered[start:], *ordered[:start]]
