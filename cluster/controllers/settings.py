"""The settings of a controller manager. Controllers read them from `context.config`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Annotated, Any

from actors.settings import POSITIVE
from cluster.client.elected import ElectedSettings

Section = Mapping[str, Any]


@dataclass(frozen=True, kw_only=True)
class ControllerManagerSettings(ElectedSettings):
    controllers: Sequence[str] = ("*",)
    """The controllers to run, as in upstream's flag: `*` is all, and `-NAME` disables one."""
    group: str = ""
    """Each group of managers elects its own leader and can run different controllers."""
    use_service_account_credentials: bool = False
    """Whether each controller acts as its own service account."""
    root_ca: str = ""
    """The PEM CA bundle that is published to pods. The default is the CA of `client`."""
    signing: Section | None = None
    """The files of the CA that signs certificates: `certificate`, `key`."""
    service_account_key: str = ""
    """The key file that signs tokens in Secrets. Without it, no such tokens are issued."""
    legacy_token_period_s: Annotated[float, POSITIVE] = 365 * 86400.0
    """How long a token in a Secret may be unused before it is invalidated and later deleted."""
    node_grace_s: Annotated[float, POSITIVE] = 50.0
    """How long a node may miss heartbeats before it is marked not ready."""
    eviction_toleration_s: float | None = None
    """The maximum time for which pods tolerate a dead node."""
    gone_node_grace_s: Annotated[float, POSITIVE] = 40.0
    """How long to wait before deleting the pods of a node that no longer exists."""
    finished_pods_kept: Annotated[int, POSITIVE] = 12_500
    """Upstream's `terminated-pod-gc-threshold`."""
    node_ipam: Section | None = None
    """Enables pod CIDR allocation: `cluster_cidrs`, `service_cidrs`, `mask_sizes`."""
    csi_folder: str = ""
    """The directory with the sockets of CSI drivers. Without it, CSI is disabled."""
    default_storage_class: bool = False
    """Whether to create the default StorageClass `local`."""
    force_detach_s: Annotated[float, POSITIVE] = 360.0
    """How long to wait before force-detaching a volume from an unresponsive node."""
    autoscaling_s: Annotated[float, POSITIVE] = 15.0
    """The sync period of horizontal pod autoscalers."""
    metrics: Any = None
    """Replaces the metrics APIs in tests."""
