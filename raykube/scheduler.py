"""The base classes and types for scheduler plugins: see docs/reference/api-reference.md."""

from raykube import _platform

_platform.check()

from cluster.scheduler.columns.columns import Columns
from cluster.scheduler.columns.view import View
from cluster.scheduler.framework.effects import (
    BindPlugin,
    Handle,
    PermitPlugin,
    PostBindPlugin,
    PreBindPlugin,
    ReservePlugin,
    Unbindable,
)
from cluster.scheduler.framework.events import ClusterEvent
from cluster.scheduler.framework.plugin import (
    MAX_SCORE,
    FilterPlugin,
    Group,
    GroupPlugin,
    Nomination,
    Only,
    Plugin,
    PostFilterPlugin,
    PreEnqueuePlugin,
    PreFilterPlugin,
    QueueSortPlugin,
    Refused,
    Rejection,
    Scope,
    ScorePlugin,
    Scores,
    normalized,
)
from cluster.scheduler.model.pod_info import PodInfo

__all__ = [
    "MAX_SCORE",
    "BindPlugin",
    "ClusterEvent",
    "Columns",
    "FilterPlugin",
    "Group",
    "GroupPlugin",
    "Handle",
    "Nomination",
    "Only",
    "PermitPlugin",
    "Plugin",
    "PodInfo",
    "PostBindPlugin",
    "PostFilterPlugin",
    "PreBindPlugin",
    "PreEnqueuePlugin",
    "PreFilterPlugin",
    "QueueSortPlugin",
    "Refused",
    "Rejection",
    "ReservePlugin",
    "Scope",
    "ScorePlugin",
    "Scores",
    "Unbindable",
    "View",
    "normalized",
]
