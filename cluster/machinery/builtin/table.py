"""The table of all built-in kinds and of the resources that are served."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from cluster.machinery import resources
from cluster.machinery.builtin import (
    api_service,
    beta_kinds,
    certificate_signing_request,
    component_status,
    config_map,
    controller_revision,
    cron_job,
    csi_driver,
    csi_node,
    csi_storage_capacity,
    custom_resource_definition,
    daemon_set,
    deployment,
    device_class,
    endpoint_slice,
    endpoints,
    event,
    flow_schema,
    horizontal_pod_autoscaler,
    ingress,
    ingress_class,
    ip_address,
    job,
    lease,
    limit_range,
    mutating_admission_policy,
    mutating_admission_policy_binding,
    namespace,
    network_policy,
    node,
    persistent_volume,
    persistent_volume_claim,
    pod,
    pod_disruption_budget,
    pod_template,
    priority_class,
    priority_level_configuration,
    replica_set,
    replication_controller,
    resource_claim,
    resource_claim_template,
    resource_quota,
    resource_slice,
    role,
    role_binding,
    runtime_class,
    secret,
    service,
    service_account,
    service_cidr,
    stateful_set,
    storage_class,
    validating_admission_policy,
    validating_admission_policy_binding,
    volume_attachment,
    volume_attributes_class,
    webhook_configuration,
)
from cluster.machinery.builtin.kind import BuiltIn
from cluster.machinery.resources import Resource
from cluster.machinery.strategy import Strategy

MODULES = (
    namespace,
    pod,
    node,
    service,
    endpoints,
    config_map,
    secret,
    service_account,
    event,
    replication_controller,
    pod_template,
    limit_range,
    resource_quota,
    persistent_volume,
    persistent_volume_claim,
    deployment,
    replica_set,
    stateful_set,
    daemon_set,
    controller_revision,
    job,
    cron_job,
    horizontal_pod_autoscaler,
    pod_disruption_budget,
    endpoint_slice,
    lease,
    ingress,
    ingress_class,
    network_policy,
    ip_address,
    service_cidr,
    storage_class,
    csi_driver,
    csi_node,
    csi_storage_capacity,
    volume_attachment,
    volume_attributes_class,
    priority_class,
    runtime_class,
    role,
    role_binding,
    webhook_configuration,
    validating_admission_policy,
    validating_admission_policy_binding,
    mutating_admission_policy,
    mutating_admission_policy_binding,
    certificate_signing_request,
    flow_schema,
    priority_level_configuration,
    device_class,
    resource_claim,
    resource_claim_template,
    resource_slice,
    api_service,
    custom_resource_definition,
    component_status,
)
"""Discovery lists the groups in this order."""

KINDS: dict[str, BuiltIn] = {
    name: kind for module in MODULES for name, kind in module.KINDS.items()
}
KINDS |= beta_kinds.derive(KINDS)
BY_KIND = {
    (resource.api_version, resource.kind): kind
    for resource, kind in ((resources.find(name), kind) for name, kind in KINDS.items())
}
STORED = {name: kind.strategy for name, kind in KINDS.items() if kind.strategy is not None}
SERVED = {name: found for name, found in STORED.items() if resources.find(name).stable}
OPTIONAL = {name: found for name, found in STORED.items() if name not in SERVED}
"""Beta versions, served only if `runtime_config` names them."""

SUBRESOURCES = frozenset(
    {"status", "scale", "finalize", "approval", "ephemeralcontainers", "resize", "binding",
     "eviction", "log", "token", "attach", "exec", "portforward", "proxy"}
)  # fmt: skip
"""The subresources that are served."""


def served(versions: Sequence[str] = ()) -> tuple[Resource, ...]:
    """Return the stored resources in the table's order, each with its served subresources.

    `versions` adds beta APIs, each as `GROUP/VERSION` or `GROUP/VERSION/RESOURCE`.
    """
    more = (name for name in OPTIONAL if name in versions or name.rpartition("/")[0] in versions)
    return tuple(_trimmed(name) for name in (*SERVED, *more))


def _trimmed(name: str) -> Resource:
    resource = resources.find(name)
    kept = tuple(s for s in resource.subresources if s.name in SUBRESOURCES)
    return dataclasses.replace(resource, subresources=kept)


def strategy(resource: Resource) -> Strategy:
    """Return the strategy of a stored resource. Raises KeyError for others."""
    return STORED[f"{resource.api_version}/{resource.plural}"]
