"""Limits on the size of objects and of error messages."""

from __future__ import annotations

from typing import Any

from cluster.machinery.errors import TooLarge

MAX_DEPTH = 250
"""The maximum nesting of lists and maps. It is bounded because objects are walked recursively."""
MAX_VALUES = 1_000_000
"""A map key counts as two values. No object within etcd's default limit of 1.5 MiB has more."""
MAX_OBJECT_BYTES = 10 * 1024 * 1024
"""JSON escapes can make an object of 1.5 MiB in protobuf six times as long."""
MAX_CAUSES = 100
"""The maximum number of causes in one error response."""
MAX_CAUSE_CHARS = 4096
MAX_MESSAGE_CHARS = 32 * 1024


def levels(value: Any, most_values: float = float("inf")) -> list[int]:
    """Count the values at each nesting level. Stop early beyond `MAX_DEPTH` or `most_values`."""
    counts, total = [1], 1
    parents = [value] if isinstance(value, dict | list) else []
    while parents and len(counts) <= MAX_DEPTH + 1 and total <= most_values:
        count, children = 0, list[Any]()
        for parent in parents:
            count += len(parent) * (3 if isinstance(parent, dict) else 1)
            for child in parent.values() if isinstance(parent, dict) else parent:
                if child and isinstance(child, (dict, list)):
                    children.append(child)
        if count:
            counts.append(count)
        total, parents = total + count, children
    return counts


def is_too_deep(value: Any) -> bool:
    return len(levels(value)) > MAX_DEPTH


def has_too_many_values(value: Any) -> bool:
    return sum(levels(value, MAX_VALUES)) > MAX_VALUES


def too_many_values(subject: str) -> TooLarge:
    return TooLarge(
        f"{subject} has more than {MAX_VALUES} values (a map key counts as two); "
        "split it into several objects"
    )


def indents_excessively(value: Any) -> bool:
    """Return whether indenting a value would add megabytes that are mostly whitespace."""
    counts = levels(value)
    indents = sum(depth * count for depth, count in enumerate(counts))
    return indents > 4 * MAX_VALUES and indents > 16 * sum(counts)


def shortened(text: str, most_chars: int) -> str:
    """Shorten a long message by removing its middle.

    The start and the end are kept, because they name the field and the violated rule.
    """
    if len(text) <= most_chars:
        return text
    kept = most_chars // 2 - 32
    return f"{text[:kept]} ... ({len(text) - 2 * kept} characters omitted) ... {text[-kept:]}"
