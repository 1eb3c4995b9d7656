"""HTTP routing for Ingresses and HTTPRoutes, served by HAProxy on every node.

This package translates those objects into an HAProxy configuration and runs HAProxy. Their status
is written by the controllers in `cluster.controllers.networking`.
"""
