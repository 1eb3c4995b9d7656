"""Checks that all text in a route can be quoted, before it reaches a configuration.

This module performs no I/O.
"""

from __future__ import annotations

from cluster.ingress import actions, conditions
from cluster.ingress.routes import Route


def check(route: Route) -> None:
    """Raise UnusableText if the route contains text that cannot be quoted."""
    list(conditions.of(route.match))
    for _, backend in route.backends:
        for action in backend.actions:
            list(actions.lines(action))
