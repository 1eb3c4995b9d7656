"""The settings of a cloud controller manager. Providers read them from `context.config`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.client.elected import ElectedSettings


@dataclass(frozen=True, kw_only=True)
class CloudControllerManagerSettings(ElectedSettings):
    cloud_provider: str
    """`local`, `ray`, `aws`, or the name of your own module."""
    cloud_config: Mapping[str, Any] = field(default_factory=dict)
    """The contents of the provider's config file. See [cloud](cloud.md)."""
    cluster_name: str = ""
    """Used to tag the cloud resources that the cluster owns."""
    cluster_cidrs: Sequence[str] = ()
    """The pod CIDRs. Routes to other destinations are never deleted."""
    use_service_account_credentials: bool = False
    """Whether each controller acts as its own service account."""
    machines: Mapping[str, Any] = field(default_factory=dict)
    """The host of each node, by node name."""
    load_balancer_pool: str = ""
    """The addresses for load balancers, in the format of `--load-balancer-pool`."""
    free_services: str = ""
    """The part of the Service CIDR that `local` uses for load balancers without a pool."""
    doorway: str = ""
    """The first two octets of the addresses at which the host reaches `local` load balancers."""
    growth: Mapping[str, Any] | None = None
    """For `ray`: the data needed to add nodes, as written by `cluster.compose`."""
