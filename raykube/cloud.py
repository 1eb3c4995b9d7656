"""The interfaces of a cloud provider: see docs/reference/api-reference.md."""

from raykube import _platform

_platform.check()

from cluster.cloud.interface import (
    CloudContext,
    CloudError,
    ImplementedElsewhere,
    InstanceMetadata,
    Instances,
    LoadBalancers,
    Provider,
    RetryLater,
    Route,
    Routes,
)

__all__ = [
    "CloudContext",
    "CloudError",
    "ImplementedElsewhere",
    "InstanceMetadata",
    "Instances",
    "LoadBalancers",
    "Provider",
    "RetryLater",
    "Route",
    "Routes",
]
