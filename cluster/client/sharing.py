"""Saves memory in pod and node caches by sharing identical subtrees between similar objects.

A decoded pod takes about 25 kB, most of which is the same in all pods of a workload. A shared
subtree belongs to several objects, so use this only in code that never modifies a cached object.
"""

from __future__ import annotations

from typing import Any

from cluster.machinery.meta import Object

RESOURCES = ("pods", "nodes")
"""These resources have no free-form fields, where `true` and `1` would compare as equal."""
MAX_EXAMPLES = 256


class Sharing:
    """Saves memory by making each cached object share identical subtrees with a similar object.

    The similar object is the previous one with the same workload and phase.
    """

    def __init__(self) -> None:
        self._examples: dict[tuple[str, str, str], Object] = {}

    def __call__(self, obj: Object) -> Object:
        metadata, phase = obj["metadata"], (obj.get("status") or {}).get("phase", "")
        key = metadata.get("namespace", ""), metadata.get("generateName", ""), phase
        example = self._examples.get(key) or next(reversed(self._examples.values()), None)
        if example is not None:
            share(obj, example)
        if len(self._examples) >= MAX_EXAMPLES:
            self._examples.clear()
        self._examples[key] = obj
        return obj


def share(value: dict[str, Any], example: dict[str, Any]) -> None:
    """Replace subtrees of `value` with references to equal subtrees at the same path in
    `example`.

    A subtree is never referenced twice within one object, so a deep copy is safe to modify.
    """
    for name, item in value.items():
        other = example.get(name)
        if item == other:
            value[name] = other
        elif type(item) is dict:
            if type(other) is dict:
                share(item, other)
        elif type(item) is list and type(other) is list:
            for at, (own, theirs) in enumerate(zip(item, other, strict=False)):
                if own == theirs:
                    item[at] = theirs
                elif type(own) is dict and type(theirs) is dict:
                    share(own, theirs)
