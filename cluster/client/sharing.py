"""Saves memory in caches of pods and nodes by sharing the equal parts of similar objects.

A decoded pod takes about 25 kB, and most of it equals the other pods of its workload. A shared part
belongs to several objects, so this is only for code that never modifies a cached object.
"""

from __future__ import annotations

from typing import Any

from cluster.machinery.meta import Object

RESOURCES = ("pods", "nodes")
"""These have no free-form fields, in which Python would take `true` for `1`."""
MAX_EXAMPLES = 256


class Sharing:
    """Makes each object share its parts with the last object of the same workload and phase."""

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
    """Replace each part of `value` with the equal part at the same path in `example`.

    Two paths of one object never get the same part, so a deep copy can be modified as usual.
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
