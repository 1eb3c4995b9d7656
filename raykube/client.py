"""The asynchronous client of the Kubernetes API: see docs/reference/api-reference.md."""

from raykube import _platform

_platform.check()

from actors.seams import system_seams
from cluster.client import (
    Client,
    ClientConfig,
    ClientError,
    Closed,
    Elected,
    EventRecorder,
    Informer,
    Informers,
    LeaderElector,
    QueueClosed,
    UnknownOutcome,
    Unreachable,
    WorkQueue,
)
from cluster.machinery.resources import custom_resource
from cluster.machinery.status import ApiError

__all__ = [
    "ApiError",
    "Client",
    "ClientConfig",
    "ClientError",
    "Closed",
    "Elected",
    "EventRecorder",
    "Informer",
    "Informers",
    "LeaderElector",
    "QueueClosed",
    "UnknownOutcome",
    "Unreachable",
    "WorkQueue",
    "custom_resource",
    "system_seams",
]
