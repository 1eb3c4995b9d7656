"""Extension points, profiles and the scheduling cycle.

A plugin evaluates all nodes at once: it receives a `View` of the columns and returns masks and
scores. This package contains no specific plugins and no I/O.

The results of plugins with the scope `NODE` or `PODS` depend only on a node and its pods. They are
cached (`evaluation`), shared by pods with the same `signature`, and recomputed only for rows that
have changed.
"""

from cluster.scheduler.framework.plugin import (
    MAX_SCORE,
    FilterPlugin,
    Only,
    Plugin,
    PreFilterPlugin,
    Refused,
    Rejection,
    Scope,
    ScorePlugin,
    Scores,
    normalized,
)

__all__ = [
    "MAX_SCORE",
    "FilterPlugin",
    "Only",
    "Plugin",
    "PreFilterPlugin",
    "Refused",
    "Rejection",
    "Scope",
    "ScorePlugin",
    "Scores",
    "normalized",
]
