"""Extension points, profiles and the scheduling cycle.

A plugin evaluates all nodes at once: it receives a `View` of the columns and returns masks and
scores. This package contains no specific plugins and no I/O.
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
