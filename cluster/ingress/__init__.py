"""HTTP routing for Ingresses and HTTPRoutes, served by HAProxy on every node.

This package interprets those objects (pure), generates HAProxy's configuration (pure) and runs
HAProxy. Their status is written by the controllers in `cluster.controllers.networking`.
"""
