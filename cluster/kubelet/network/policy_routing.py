"""Keeps the host's policy routing from diverting packets that are addressed to pods.

The routes to pods are in the main table. Cloud images and VPNs add rules that try another table
first, whose default route would send these packets out of the host. Only such a host gets a rule
of ours, directly before the first diverting rule, so that all earlier rules keep their effect.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from ipaddress import ip_network

from cluster.machinery import ip_families
from cluster.netfilter import routing
from cluster.netfilter.routing import Network, Rule, TableRoute

log = logging.getLogger(__name__)

_MAIN_PRIORITY = 32766


def first_diverting(
    cluster: Network, rules: Sequence[Rule], routes: Sequence[TableRoute]
) -> Rule | None:
    """Return the first rule that can take the cluster's packets before the main table does."""
    others = (route for route in routes if route.table not in (routing.MAIN, routing.LOCAL))
    tables = {route.table for route in others if routing.overlap(route.to, cluster)}
    for rule in rules:
        if rule.is_own and rule.to == cluster:
            return None
        is_early = rule.priority < _MAIN_PRIORITY
        if is_early and rule.table in tables and routing.overlap(rule.to, cluster):
            return rule
    return None


def protect(ranges: str, routes: Sequence[TableRoute]) -> list[Rule]:
    """Add the necessary rules, and return the diverting rules that no rule can precede."""
    rules = routing.rules()
    remaining = []
    for cluster in map(ip_network, ip_families.each(ranges)):
        diverting = first_diverting(cluster, rules, routes)
        if diverting is None:
            continue
        if diverting.priority <= _local_priority(cluster, rules):
            remaining.append(diverting)
            continue
        log.info("adding a routing rule for %s, which table %d diverts", cluster, diverting.table)
        routing.add_own_rule(diverting.priority - 1, cluster)
        _remove(cluster, rules)
    return remaining


def clear(ranges: str) -> None:
    for cluster in map(ip_network, ip_families.each(ranges)):
        _remove(cluster, routing.rules())


def _local_priority(cluster: Network, rules: Sequence[Rule]) -> int:
    """Return the priority of the local table, which has the nodes' and Services' addresses."""
    local = (rule for rule in rules if rule.table == routing.LOCAL)
    return next((rule.priority for rule in local if routing.overlap(rule.to, cluster)), 0)


def _remove(cluster: Network, rules: Sequence[Rule]) -> None:
    for rule in rules:
        if rule.is_own and rule.to == cluster:
            routing.remove_own_rule(rule.priority, cluster)
